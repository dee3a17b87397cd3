package hostcall

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/publish"
	"github.com/covey-dev/covey/events/table"
	"github.com/covey-dev/covey/events/table/typed"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// Invoker runs functions. Package invoke implements it.
type Invoker interface {
	Invoke(ctx context.Context, req *plugins.Call) (*plugins.Result, error)
}

// Publisher publishes events. [publish.Publisher] implements it.
type Publisher interface {
	Publish(ctx context.Context, to state.SourceKey, all ...publish.Event) ([]*eventspb.Receipt, error)
}

// Config configures a Server. All fields except Budget are required.
type Config struct {
	Invoker    Invoker
	Calls      Calls
	Executions Executions
	Publisher  Publisher
	Tables     *table.Store
	Typed      *typed.Store
	Buckets    *bucket.Store
	// View returns the cluster state, which defines the tables and buckets.
	View  func() *state.View
	Guard *auth.Guard
	// MaxBody limits a response body, in bytes.
	MaxBody int64
	// Budget bounds the memory of replies. Nil means unlimited.
	Budget *budget.Budget
}

// Server serves host calls. It is safe for concurrent use.
type Server struct{ cfg Config }

// New returns a Server.
func New(cfg Config) (*Server, error) {
	calls := cfg.Invoker != nil && cfg.Calls != nil && cfg.Executions != nil && cfg.MaxBody > 0
	stores := cfg.Tables != nil && cfg.Typed != nil && cfg.Buckets != nil
	data := cfg.Publisher != nil && stores
	checks := cfg.View != nil && cfg.Guard != nil
	if !calls || !data || !checks {
		return nil, errors.New("configure host calls: every field but Budget is required")
	}
	return &Server{cfg: cfg}, nil
}

// request is a parsed host call.
type request struct {
	*plugins.HostCall
	caller executor.Guest
	// on is the parsed and authorized target.
	on permission.Request
	// in is the source that it names, or nil.
	in *clusterpb.Source
	// qualifier follows the name of a function.
	qualifier string
	// options control the operation. attributes are user data.
	options, attributes map[string]string
	// depth applies to the invocations and events that this call causes.
	depth uint8
}

// Serve handles one host call. It implements executor.Config.Host.
func (s *Server) Serve(ctx context.Context, caller executor.Guest, call *plugins.HostCall) (*plugins.HostReply, error) {
	r := newRequest(call)
	r.caller = caller
	if call.Op != frame.OpInvoke && call.Op != opCheckpoint {
		ctx = events.WithCause(ctx, r.cause())
		ctx = events.WithParent(ctx, events.Parent{App: caller.App, Function: caller.Function, Queue: call.Queue, RequestID: call.RequestID, Depth: call.Depth})
	}
	return s.serveBudgeted(ctx, r)
}

// newRequest separates a call's options from the user's attributes.
func newRequest(call *plugins.HostCall) *request {
	r := &request{HostCall: call, options: map[string]string{}, depth: call.Depth + 1}
	for _, a := range call.Attributes {
		if isOption(a.Name) {
			r.options[a.Name] = a.Value
			continue
		}
		if r.attributes == nil {
			r.attributes = map[string]string{}
		}
		r.attributes[a.Name] = a.Value
	}
	if r.attributes != nil { // the SDKs hide these names when they read an object
		r.attributes = asserted.Escape(r.attributes, func(name string) bool { return strings.HasPrefix(name, frame.OptionPrefix) })
	}
	return r
}

// isOption reports whether a request's attribute controls its operation. Any other is the user's, whatever its prefix.
func isOption(name string) bool {
	switch name {
	case frame.OptionTrace, frame.OptionKey, frame.OptionDedup, frame.OptionDelay, frame.OptionRevision, frame.OptionTTL,
		frame.OptionOffset, frame.OptionLength, frame.OptionAfter, frame.OptionMax, frame.OptionUpload, frame.OptionPart,
		frame.OptionGroup, frame.OptionNoGroup, frame.OptionPriority, frame.OptionReplace, frame.OptionWait, frame.OptionApp,
		frame.OptionStrict, frame.OptionUnique:
		return true
	}
	return false
}

// serveBudgeted runs a call and keeps its memory reserved until the reply is released.
func (s *Server) serveBudgeted(ctx context.Context, r *request) (*plugins.HostReply, error) {
	ctx, hold := s.cfg.Budget.Hold(ctx, budget.Share{Kind: budget.App, Name: r.caller.App})
	reply, err := s.route(ctx, r)
	if err != nil {
		hold.Release()
		return nil, failure(err)
	}
	release := reply.Release
	reply.Release = func() {
		hold.Release()
		if release != nil {
			release()
		}
	}
	// The connection copies the body. It has already reserved the size of the request.
	if err := hold.Cover(2 * int64(len(reply.Body)-len(r.Body))); err != nil {
		reply.Release()
		return nil, problem(frame.ErrorOutcomeUnknown, "the reply was dropped: %v", err)
	}
	return reply, nil
}

// operation describes a host call.
type operation struct {
	// kinds lists what its target may be, and action the permission that it needs there.
	kinds  []string
	action permission.Action
	serve  func(*Server, context.Context, *request) (*plugins.HostReply, error)
}

var operations = map[string]operation{
	frame.OpInvoke:    {[]string{"function"}, permission.Invoke, (*Server).invoke},
	frame.OpSubmit:    {[]string{"function"}, permission.Invoke, (*Server).submit},
	frame.OpSubmitAll: {[]string{"function"}, permission.Invoke, (*Server).submitAll},
	frame.OpSend:      {[]string{"queue", "topic", "bus", "stream"}, permission.Send, (*Server).send},
	frame.OpGet:       {[]string{"table", "bucket"}, permission.Get, (*Server).item},
	frame.OpPut:       {[]string{"table", "bucket"}, permission.Put, (*Server).item},
	frame.OpDelete:    {[]string{"table", "bucket"}, permission.Delete, (*Server).item},
	frame.OpList:      {[]string{"table", "bucket"}, permission.Scan, (*Server).item},
	frame.OpUpload:    {[]string{"bucket"}, permission.Put, (*Server).item},
	frame.OpAbort:     {[]string{"bucket"}, permission.Put, (*Server).item},

	frame.OpSchedule:      {[]string{"function"}, permission.Invoke, (*Server).schedule},
	frame.OpUnschedule:    {[]string{"function"}, permission.Invoke, (*Server).unschedule},
	frame.OpListSchedules: {[]string{"function"}, permission.Invoke, (*Server).listSchedules},
}

// route parses the target, which is KIND/NAME[@APP][/KEY] or a function's NAME[@APP][:QUALIFIER],
// and authorizes the call.
func (s *Server) route(ctx context.Context, r *request) (*plugins.HostReply, error) {
	if r.Op == opCheckpoint {
		return s.checkpoint(ctx, r)
	}
	if serve, ok := callOperations[r.Op]; ok {
		r.on = permission.Request{Kind: "function", App: cmp.Or(r.options[frame.OptionApp], r.caller.App), Action: permission.Invoke}
		return serve(s, ctx, r)
	}
	op, ok := operations[r.Op]
	if !ok {
		return nil, problem(frame.ErrorUnknownOperation, "there is no host call %q here", r.Op)
	}
	target := r.Target
	r.on.Kind = "function"
	if op.action == permission.Invoke {
		target, r.qualifier, _ = strings.Cut(target, ":")
	} else {
		r.on.Kind, target, _ = strings.Cut(target, "/")
	}
	target, key, hasKey := strings.Cut(target, "/")
	name, app, _ := strings.Cut(target, "@")
	switch {
	case !slices.Contains(op.kinds, r.on.Kind) || name == "":
		return nil, problem(frame.ErrorInvalid, "%s takes a name of one of the kinds %v, not %q", r.Op, op.kinds, r.Target)
	case hasKey && (op.action == permission.Invoke || op.action == permission.Send):
		return nil, problem(frame.ErrorInvalid, "a name cannot contain a slash; for another app, write NAME@APP")
	}
	r.on.Name = name
	r.on.App = cmp.Or(app, r.caller.App)
	r.on.Key = key
	r.on.Action = op.action
	r.in = s.cfg.View().Source(r.source())
	if err := s.cfg.Guard.Check(auth.CallerOf(r.caller), permissionOf(r)); err != nil {
		return nil, err
	}
	return op.serve(s, ctx, r)
}

// source returns the source that the call targets.
func (r *request) source() state.SourceKey {
	return state.SourceKey{Kind: state.SourceKind(r.on.Kind), App: state.AppName(r.on.App), Name: r.on.Name}
}

// cause returns the attributes attached to every event that the call produces.
func (r *request) cause() map[string]string {
	cause := map[string]string{events.AttrDepth: strconv.Itoa(int(r.depth)), events.AttrCaller: r.caller.String()}
	if trace := r.options[frame.OptionTrace]; trace != "" {
		cause[events.AttrTrace] = trace
	}
	return cause
}

// number parses an integer option, or returns def if it is missing.
func (r *request) number(name string, def int64) (int64, error) {
	text := r.options[name]
	if text == "" {
		return def, nil
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < 0 {
		return 0, problem(frame.ErrorInvalid, "%s must be a non-negative integer, not %q", name, text)
	}
	return n, nil
}

// millis parses a duration option given in milliseconds.
func (r *request) millis(name string, def time.Duration) (time.Duration, error) {
	n, err := r.number(name, -1)
	if err != nil || n < 0 {
		return def, err
	}
	return time.Duration(min(n, maxMillis)) * time.Millisecond, nil
}

// maxMillis caps durations at ten years to prevent overflow.
const maxMillis = 10 * 365 * 24 * 3600 * 1000

// newReply returns a reply without a body. pairs alternates attribute names and values.
func newReply(pairs ...string) *plugins.HostReply {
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
