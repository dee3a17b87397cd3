package invocation

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/internal/arn"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/httptext"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/api/aws"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/auth/sigv4"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
)

// maxClientContext is Lambda's limit on X-Amz-Client-Context, in base64.
const maxClientContext = 3583

// invokeLambda serves Lambda's Invoke. As on AWS, a function error has status 200 and a
// header, and platform errors use Lambda's exception names.
func (s *Handler) invokeLambda(w http.ResponseWriter, r *http.Request) {
	in := exchange{s: s, w: w, r: r, begin: time.Now(), id: rest.RequestID(r)}
	defer in.done()
	resp, err := in.callLambda()
	if err != nil {
		in.failLambda(err)
		return
	}
	if resp == nil { // a dry run or an asynchronous call
		h := w.Header()
		h["X-Amzn-Requestid"] = []string{in.id}
		if rest.Header(r, "X-Amz-Invocation-Type") == "Event" {
			w.WriteHeader(http.StatusAccepted)
			in.count(http.StatusAccepted)
			return
		}
		w.WriteHeader(http.StatusNoContent)
		return
	}
	defer resp.Release()
	in.respondLambda(resp)
}

// callLambda authorizes, parses and runs an Invoke. The result is nil for a dry run or
// an asynchronous call.
func (in *exchange) callLambda() (*plugins.Result, error) {
	app, name, qualifier, err := lambdaName(in.r.PathValue("name"))
	if err != nil {
		return nil, err
	}
	in.app = app
	in.name = name
	caller, err := in.admitLambda()
	if err != nil {
		return nil, err
	}
	if q := httptext.Query(in.r.URL.RawQuery).Get("Qualifier"); q != "" {
		if qualifier != "" && q != qualifier {
			return nil, rest.BadRequest("the name and the query have different qualifiers")
		}
		qualifier = q
	}
	kind := rest.Header(in.r, "X-Amz-Invocation-Type")
	switch kind {
	case "", "RequestResponse", "Event":
	case "DryRun":
		_, err := in.s.Control.View().Resolve(in.app, name, qualifier, 0)
		return nil, err
	default:
		return nil, rest.BadRequest("X-Amz-Invocation-Type " + strconv.Quote(kind) + " is unknown")
	}
	req, err := in.newCall(caller)
	if err != nil {
		return nil, err
	}
	if f := caller.Function; f != nil {
		req.Depth = f.Depth
		req.Backlog = f.Backlog
		req.Trace = cmp.Or(f.Trace, req.Trace)
	}
	req.Qualifier = qualifier
	req.WantLogs = rest.Header(in.r, "X-Amz-Log-Type") == "Tail"
	if text := rest.Header(in.r, "X-Amz-Client-Context"); text != "" {
		clientContext, err := decodeClientContext(text)
		if err != nil {
			return nil, err
		}
		req.Assert(asserted.ClientContext, clientContext)
	}
	req.Execution = rest.Header(in.r, "X-Amz-Durable-Execution-Name")
	if err := in.checkDurable(req); err != nil {
		return nil, err
	}
	if id := rest.Header(in.r, "Amz-Sdk-Invocation-Id"); req.Execution == "" && id != "" { // an SDK's retries have the same
		if some, _ := in.s.Control.View().Durable(in.app, in.name, qualifier); some {
			req.Execution = dispatch.ExecutionName(id, req.Body)
		}
	}
	if kind == "Event" {
		in.id, err = in.enqueue(req)
		return nil, err
	}
	return in.runLambda(req)
}

// collect buffers a streamed response, up to the body limit.
func (in *exchange) collect(stream io.Reader) ([]byte, error) {
	limit := in.s.Bodies.Max
	body, err := budget.ReadAll(in.r.Context(), io.LimitReader(stream, limit+1))
	if err != nil {
		return nil, rest.Dropped(err)
	}
	if int64(len(body)) > limit {
		return nil, plugins.ResponseTooLarge(limit)
	}
	return body, nil
}

// failLambda sends the error of a call, and counts it.
func (in *exchange) failLambda(err error) { in.countFailure(in.refuseLambda(err)) }

// refuseLambda sends an error in Lambda's format, and returns its status.
func (in *exchange) refuseLambda(err error) int {
	o := rest.FailureOf(err)
	if o.Code == wire.CodeInternal {
		in.s.Logger.Error().Err(err).Str("invocation", in.id).Msg("internal error")
	}
	in.auditDenial(o, err)
	kind, reason := lambdaError(o)
	if o.Code == wire.CodeUnauthenticated {
		o, kind = lambdaAuthFailure(err, o)
	} else if status, name := durableError(err); name != "" {
		o.Status = status
		kind = name
	}
	if o.Code == wire.CodeDenied && !auth.FromGuard(err) && in.action == "" { // the guard names the permission to add
		o.Detail = "not authorized to perform: lambda:InvokeFunction on resource: " + string(in.app) + "/" + string(in.name)
	}
	if in.s.Drain.Announced() {
		in.w.Header().Set("Connection", "close")
	}
	in.discard()
	o.WriteLambda(in.w, in.id, kind, reason)
	return o.Status
}

// discardTime limits the time spent reading the body of a rejected request.
const discardTime = 5 * time.Second

// discard reads the rest of a rejected body, up to twice the limit. AWS's clients send
// the whole body before reading the response, and would otherwise report a broken
// connection. Clients that sent Expect need no such help.
func (in *exchange) discard() {
	if in.r.ContentLength == 0 || rest.Header(in.r, "Expect") != "" {
		return
	}
	rest.SetReadDeadline(in.w, time.Now().Add(discardTime))
	_, _ = io.CopyN(io.Discard, in.r.Body, 2*in.s.Bodies.Max) // best effort
	rest.SetReadDeadline(in.w, time.Time{})
}

// lambdaError returns Lambda's exception name for a failure, and the reason if it is
// throttling.
func lambdaError(o rest.Failure) (kind, reason string) {
	switch o.Code {
	case wire.CodeNotFound:
		return "ResourceNotFoundException", ""
	case wire.CodeDenied:
		return "AccessDeniedException", ""
	case wire.CodeTooLarge:
		return "RequestEntityTooLargeException", "" // what Lambda sends, although its model has another name
	case wire.CodeBusy, wire.CodeOverloaded:
		return "TooManyRequestsException", "ConcurrentInvocationLimitExceeded"
	case wire.CodeLimit:
		return "ServiceQuotaExceededException", ""
	case wire.CodeTooDeep:
		return "RecursiveInvocationException", ""
	case wire.CodeConflict, wire.CodeNotIdempotent:
		return "ResourceConflictException", ""
	case wire.CodeBadRequest:
		return "InvalidParameterValueException", ""
	case wire.CodeRequestTimeout:
		return "InvalidRequestContentException", ""
	default:
		return "ServiceException", ""
	}
}

// decodeClientContext checks a client context and returns its JSON.
func decodeClientContext(text string) (string, error) {
	if len(text) > maxClientContext {
		return "", rest.BadRequest("X-Amz-Client-Context is longer than 3583 bytes")
	}
	raw, err := base64.StdEncoding.DecodeString(text)
	if err != nil || !json.Valid(raw) {
		return "", rest.BadRequest("X-Amz-Client-Context must be base64-encoded JSON")
	}
	return string(raw), nil
}

// lambdaName parses a function's name; see [arn.ParseFunction]. In a path, APP/NAME has an escaped slash.
func lambdaName(text string) (state.AppName, state.FunctionName, string, error) {
	app, name, qualifier, err := arn.ParseFunction(text)
	if err != nil {
		err = rest.BadRequest(err.Error())
	}
	return state.AppName(app), state.FunctionName(name), qualifier, err
}

// lambdaService is Lambda's service name in SigV4.
const lambdaService = "lambda"

// admitLambda authenticates by AWS signature or bearer token, and authorizes the call.
//
// Lambda clients do not send the body's hash, so the signature can be verified only
// after reading the body. An attacker who knows just a key's id can therefore make a
// node read a body, up to the usual limit.
func (in *exchange) admitLambda() (auth.Principal, error) {
	if !sigv4.Signed(in.r) {
		in.app = cmp.Or(in.app, state.DefaultApp)
		return in.admit()
	}
	caller, err := in.verifySignature(lambdaService, in.s.FunctionKeys)
	switch {
	case err != nil:
		return caller, err
	case caller.Function == nil && in.s.Drain.Started(): // a running call may need others to finish
		return caller, plugins.ErrDraining
	}
	in.app = aws.App(caller, string(in.app))
	q := permission.Request{Kind: "function", App: string(in.app), Name: string(in.name), Action: cmp.Or(in.action, permission.Invoke)}
	if in.name == "" && caller.IsFunction() {
		return caller, in.hold().Assign(budget.App, string(in.app)) // GetAccountSettings names no resource
	}
	if f := caller.Function; f != nil && in.action == stopExecution {
		q.Action = permission.Manage
		if in.s.Control.View().Permits(f.Version.App, state.PermissionsOf(f.Config), q) != nil {
			q.Action = permission.Invoke
		}
	}
	if f := caller.Function; f == nil || in.action != ownExecution {
		err = caller.May(auth.Invoke, q)
	} else {
		err = f.MayCheckpoint(in.app, in.name)
	}
	if err != nil {
		in.denied = caller
		return caller, err
	}
	return caller, in.hold().Assign(budget.App, string(in.app))
}

// lambdaAuthFailure converts an authentication failure to AWS's status, name and
// message. AWS's clients expect 403 rather than 401.
func lambdaAuthFailure(err error, o rest.Failure) (rest.Failure, string) {
	o.Status = http.StatusForbidden
	if e, ok := errors.AsType[*sigv4.Error](err); ok {
		return o, string(e.Code)
	}
	kind := sigv4.UnrecognizedClient
	switch {
	case errors.Is(err, auth.ErrNoToken):
		kind = sigv4.MissingToken
		o.Detail = "Missing Authentication Token"
	case errors.Is(err, auth.ErrExpiredKey), errors.Is(err, auth.ErrExpiredToken):
		kind = sigv4.ExpiredToken
		o.Detail = "The security token included in the request is expired"
	case errors.Is(err, auth.ErrLostKey):
		o.Detail = "The security token included in the request is invalid: " + auth.ErrLostKey.Error() + "; create another one."
	default:
		o.Detail = "The security token included in the request is invalid."
	}
	return o, string(kind)
}
