package hostcall

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/publish"
	"github.com/covey-dev/covey/events/table"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// Invoker runs functions; [invoke.Path] is the real one.
type Invoker interface {
	Invoke(ctx context.Context, req *plugins.Call) (*plugins.Result, error)
	// Depth is how many invocations led to one that runs here.
	Depth(requestID string) uint8
}

// Calls accepts calls that nobody waits for; package async has the real one.
type Calls interface {
	Accept(ctx context.Context, call *dispatch.Submission) (id string, err error)
}

// Publisher takes events in; [publish.Publisher] is the real one.
type Publisher interface {
	Publish(ctx context.Context, to state.SourceKey, all ...publish.Event) ([]*eventspb.Receipt, error)
}

// Config is what a Server works with. All of it but Services is required.
type Config struct {
	Invoker   Invoker
	Calls     Calls
	Publisher Publisher
	Tables    *table.Store
	Buckets   *bucket.Store
	// View is asked which tables and buckets there are.
	View func() *state.View
	// Services are those of AWS's by the name that requests are signed for, "s3" for instance. They get to know who asks
	// with [Principal].
	Services map[string]http.Handler
	// MaxBody bounds the body of an answer, in bytes.
	MaxBody int64
}

// Server answers host calls. Safe for concurrent use.
type Server struct{ cfg Config }

// New returns a Server.
func New(cfg Config) (*Server, error) {
	if cfg.Invoker == nil || cfg.Calls == nil || cfg.Publisher == nil || cfg.Tables == nil || cfg.Buckets == nil || cfg.View == nil || cfg.MaxBody <= 0 {
		return nil, errors.New("configure host calls: every field but Services is required")
	}
	return &Server{cfg: cfg}, nil
}

// request is a host call, taken apart.
type request struct {
	*plugins.HostCall
	caller executor.Key
	// options belong to the operation, attributes to the user.
	options, attributes map[string]string
	// depth is that of what the call causes.
	depth uint8
}

// Serve answers one host call of a function. It is executor.Config.Host.
func (s *Server) Serve(ctx context.Context, caller executor.Key, call *plugins.HostCall) (*plugins.HostReply, error) {
	r := &request{HostCall: call, caller: caller, options: map[string]string{}, depth: s.cfg.Invoker.Depth(call.RequestID) + 1}
	for _, a := range call.Attributes {
		if strings.HasPrefix(a.Name, frame.OptionPrefix) {
			r.options[a.Name] = a.Value
			continue
		}
		if r.attributes == nil {
			r.attributes = map[string]string{}
		}
		r.attributes[a.Name] = a.Value
	}
	if call.Op != frame.OpInvoke {
		ctx = events.WithCause(ctx, r.cause())
	}
	reply, err := s.answer(ctx, r)
	return reply, failure(err)
}

func (s *Server) answer(ctx context.Context, r *request) (*plugins.HostReply, error) {
	switch r.Op {
	case frame.OpInvoke:
		return s.invoke(ctx, r)
	case frame.OpSubmit:
		return s.submit(ctx, r)
	case frame.OpSend:
		return s.send(ctx, r)
	case frame.OpAWS:
		return s.aws(ctx, r)
	case frame.OpGet, frame.OpPut, frame.OpDelete, frame.OpList:
		return s.item(ctx, r)
	}
	return nil, problem(frame.ErrorUnknownOperation, "there is no host call %q here", r.Op)
}

// cause is what everything that the call writes has on it.
func (r *request) cause() map[string]string {
	cause := map[string]string{events.AttrDepth: strconv.Itoa(int(r.depth)), events.AttrCaller: r.caller.String()}
	if trace := r.options[frame.OptionTrace]; trace != "" {
		cause[events.AttrTrace] = trace
	}
	return cause
}

// number reads an option; def if it is missing.
func (r *request) number(name string, def int64) (int64, error) {
	text := r.options[name]
	if text == "" {
		return def, nil
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < 0 {
		return 0, problem(frame.ErrorInvalid, "%s is not a number from 0 on: %q", name, text)
	}
	return n, nil
}

// millis reads an option that is a time span.
func (r *request) millis(name string, def time.Duration) (time.Duration, error) {
	n, err := r.number(name, -1)
	if err != nil || n < 0 {
		return def, err
	}
	return time.Duration(min(n, maxMillis)) * time.Millisecond, nil
}

// maxMillis is ten years: far beyond it a duration overflows.
const maxMillis = 10 * 365 * 24 * 3600 * 1000

// facts makes an answer without a body. Facts are pairs of name and value.
func facts(pairs ...string) *plugins.HostReply {
	reply := &plugins.HostReply{}
	for i := 0; i < len(pairs); i += 2 {
		reply.Attributes = append(reply.Attributes, frame.Attribute{Name: pairs[i], Value: pairs[i+1]})
	}
	return reply
}

func decimal(n uint64) string { return strconv.FormatUint(n, 10) }

func problem(kind, format string, args ...any) error {
	return &frame.Failure{Kind: frame.KindPlatform, Type: kind, Message: fmt.Sprintf(format, args...)}
}
