package hostcall

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/node/api/aws"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

type principalKey struct{}

// Principal returns the function that sent a request to Config.Services. For any other
// context it returns a principal without permissions.
func Principal(ctx context.Context) auth.Principal {
	who, _ := ctx.Value(principalKey{}).(auth.Principal)
	return who
}

// aws routes a request from an AWS client to its service.
func (s *Server) aws(ctx context.Context, r *request) (*plugins.HostReply, error) {
	method, uri, _ := strings.Cut(r.Target, " ")
	who := auth.Function(state.AppName(r.caller.App), r.caller.String())
	req, err := http.NewRequestWithContext(context.WithValue(ctx, principalKey{}, who), method, "http://localhost"+uri, bytes.NewReader(r.Body))
	if err != nil {
		return nil, problem(frame.ErrorInvalid, "%v", err)
	}
	req.RequestURI = uri
	for _, a := range r.Attributes {
		switch {
		case strings.HasPrefix(a.Name, frame.OptionPrefix):
		case strings.EqualFold(a.Name, "Host"):
			req.Host = a.Value
		default:
			req.Header.Add(a.Name, a.Value)
		}
	}
	out := &recorder{header: http.Header{}, limit: s.cfg.MaxBody + responseSlack, hold: budget.From(ctx)}
	if aws.ServiceOf(req) == "lambda" {
		s.awsLambda(ctx, r, req, out)
	} else if err := serve(s.cfg.Services, out, req); err != nil {
		return nil, err
	}
	if err := out.refused; err != nil {
		out = &recorder{header: http.Header{"Retry-After": {"1"}}, limit: responseSlack}
		fail(out, http.StatusServiceUnavailable, "SlowDown", err.Error())
	}
	if out.overflowed {
		out = &recorder{header: http.Header{}, limit: responseSlack}
		fail(out, http.StatusRequestEntityTooLarge, "EntityTooLarge", "the response is too large for a host call; request a range")
	}
	return out.reply(method), nil
}

// serve runs h and recovers from panics, as http.Server does. Handlers panic to abort a
// response, which would otherwise crash the node.
func serve(h http.Handler, w http.ResponseWriter, r *http.Request) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("response aborted: %v", p)
		}
	}()
	h.ServeHTTP(w, r)
	return nil
}

// responseSlack is how far a response may exceed MaxBody. It allows for encoding
// overhead and for the 8 MiB ranges that S3 clients read by default.
const responseSlack = 4 << 20

// recorder buffers a response of limited size.
type recorder struct {
	header     http.Header
	sent       http.Header // snapshot taken by WriteHeader
	status     int
	body       bytes.Buffer
	limit      int64
	overflowed bool
	hold       *budget.Hold
	refused    error // from hold
}

var _ http.ResponseWriter = (*recorder)(nil)

func (w *recorder) Header() http.Header { return w.header }

func (w *recorder) WriteHeader(status int) {
	if w.status == 0 && status >= http.StatusOK { // ignore 1xx
		w.status, w.sent = status, w.header.Clone()
	}
}

var errOverflow = errors.New("the response is too large for a host call")

func (w *recorder) Write(p []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	if int64(w.body.Len()+len(p)) > w.limit {
		w.overflowed = true
		return 0, errOverflow
	}
	if err := w.hold.Cover(2 * int64(w.body.Len()+len(p))); err != nil {
		w.refused = err
		return 0, err
	}
	return w.body.Write(p)
}

func (w *recorder) reply(method string) *plugins.HostReply {
	w.WriteHeader(http.StatusOK)
	reply := newReply(frame.OptionStatus, strconv.Itoa(w.status))
	if method != http.MethodHead {
		w.sent.Del("Content-Length") // the SDK sets it when it relays the body
		reply.Body = w.body.Bytes()
	}
	for name, values := range w.sent {
		for _, value := range values {
			reply.Attributes = append(reply.Attributes, frame.Attribute{Name: name, Value: value})
		}
	}
	return reply
}
