package api

import (
	"errors"
	"net/http"
	"strings"

	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/auth/sigv4"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
)

// lambdaService is the service that signatures on Lambda's routes are for.
const lambdaService = "lambda"

// admitLambda authenticates by a signature of AWS's, or as everywhere else by a
// bearer token, and authorises.
//
// AWS's clients do not send the body's hash along for Lambda, so their signature
// can only be checked once the body is here. Somebody who knows a valid key's id
// without its secret can thus make a node read a body; it is bounded like all.
func (in *invocation) admitLambda() (auth.Principal, error) {
	if !sigv4.Signed(in.r) {
		return in.admit()
	}
	nobody, now := auth.Principal{}, in.s.cfg.Clock.Now()
	claim, err := sigv4.Parse(in.r, lambdaService, now)
	if err != nil {
		return nobody, err
	}
	key, err := auth.FindKey(in.s.cfg.Control.View(), claim.KeyID, now)
	if err != nil {
		return nobody, err
	}
	day, err := in.s.cfg.AccessKeys.DayKey(in.r.Context(), key, claim.Day)
	if err != nil {
		return nobody, err
	}
	if err := claim.VerifyHead(day); err != nil {
		return nobody, err
	}
	if in.s.draining.Load() {
		return nobody, plugins.ErrDraining
	}
	if err := in.take(); err != nil {
		return nobody, err
	}
	if err := claim.VerifyBody(day, in.body); err != nil {
		return nobody, err
	}
	who := auth.HolderOf(key)
	return who, who.Allows(auth.Invoke, in.app)
}

// lambdaStranger gives the failure to authenticate AWS's name, status and words.
// Its clients know no 401.
func lambdaStranger(err error, o outcome) (outcome, string) {
	o.status = http.StatusForbidden
	if e, ok := errors.AsType[*sigv4.Error](err); ok {
		return o, string(e.Code)
	}
	kind := sigv4.UnrecognizedClient
	switch {
	case errors.Is(err, auth.ErrNoToken):
		kind, o.detail = sigv4.MissingToken, "Missing Authentication Token"
	case errors.Is(err, auth.ErrExpiredKey):
		kind, o.detail = sigv4.ExpiredToken, "The security token included in the request is expired"
	case errors.Is(err, auth.ErrLostKey):
		o.detail = "The security token included in the request is invalid: " + auth.ErrLostKey.Error() + "; create another one."
	default:
		o.detail = "The security token included in the request is invalid."
	}
	return o, string(kind)
}

// objectsPrefix begins the paths of objects that name their app.
const objectsPrefix = "/s3/"

// service returns who answers a request that is for another service of AWS's than
// Lambda, or nil. Its path says nothing: that of an object may be any.
func (s *Server) service(r *http.Request) http.Handler {
	if len(s.cfg.Services) == 0 {
		return nil
	}
	if strings.HasPrefix(r.URL.Path, objectsPrefix) {
		return s.cfg.Services[sigv4.ServiceS3]
	}
	if !sigv4.Signed(r) {
		return nil
	}
	return s.cfg.Services[sigv4.Service(r)]
}

// unknownOperation tells a client of AWS's that this is not for it, in a form that
// it can show.
func unknownOperation() outcome {
	return outcome{
		status: http.StatusNotFound, code: wire.CodeNotFound, resend: wire.ResendNo,
		detail: "Of AWS's operations this cluster has Lambda's Invoke, and those of S3 and SQS on buckets and queues; its other routes take bearer tokens.",
	}
}
