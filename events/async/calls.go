package async

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// ErrRefused is wrapped by the error for an event that does not match the schema for
// the function's asynchronous calls.
var ErrRefused = errdefs.New(errdefs.ErrInvalid, "invalid event for this function")

// Store holds the results of calls.
type Store interface {
	events.Store
	// GetMany reads items at once, with an empty Item for a missing one. It returns only the first ones if they are large.
	GetMany(ctx context.Context, names []*eventspb.ItemName) ([]*eventspb.Item, error)
	// Await blocks until the message that req names by its ID is not live, or until req's limits end the wait.
	// gone means that the message is not a dead letter either.
	Await(ctx context.Context, req *eventspb.BrowseRequest) (gone bool, _ error)
	// Announce describes a queue, or returns nil if it does not exist. upcoming may be nil.
	Announce(ctx context.Context, queue string, upcoming *eventspb.Upcoming) (*eventspb.QueueInfo, error)
	Survey(ctx context.Context, req *eventspb.SurveyRequest) (*eventspb.SurveyResponse, error)
	ListGroups(ctx context.Context, req *eventspb.ListGroupsRequest) (*eventspb.ListGroupsResponse, error)
}

// Config holds the dependencies of Calls. All fields except Storage and Invoke are required.
type Config struct {
	Log       events.Log
	Store     Store
	Inspector events.Inspector
	Blobs     dispatch.Blobs
	View      func() *state.View
	// Fresh returns a view that includes every write acknowledged before the call. It
	// is used when View lacks a function.
	Fresh func(ctx context.Context) (*state.View, error)
	// Rules is the same as dispatch.Config.Rules. It lets Accept reject invalid events
	// up front.
	Rules func(queue string) *dispatch.Rule
	Clock clock.Clock
	// Storage estimates the bytes that an app stores, and returns its quota. It must not block.
	Storage func(app string) (used, quota uint64)
	// Objects holds large payloads and results. With Fits and MaxBody, it is needed only for those.
	Objects *bucket.Store
	// Holds reports whether this node has a blob on its disk. It is needed only for large results.
	Holds func(digest string) bool
	// Fits returns an error unless an app's quota has room for a payload.
	Fits func(ctx context.Context, app string, bytes uint64) error
	// MaxBody is the largest payload in memory, in bytes.
	MaxBody int64
	// Invoke makes a detached call of a durable function. If it is nil, such calls are queued like others.
	Invoke func(context.Context, *plugins.Call) (*plugins.Result, error)
}

// Calls manages a cluster's asynchronous calls. It is safe for concurrent use.
type Calls struct{ cfg Config }

// New validates cfg and returns a Calls.
func New(cfg Config) (*Calls, error) {
	if cfg.Log == nil || cfg.Store == nil || cfg.Inspector == nil || cfg.Blobs == nil || cfg.View == nil || cfg.Fresh == nil || cfg.Rules == nil || cfg.Clock == nil {
		return nil, errors.New("configure asynchronous calls: every field is required")
	}
	return &Calls{cfg: cfg}, nil
}

// freshTimeout limits the wait for an up-to-date view when a function is unknown.
const freshTimeout = time.Second

// Accept stores a call on a majority of replicas and returns its ID. For a duplicate
// Dedup key it returns the original call's ID. It returns plugins.ErrNotFound for an
// unknown function. Accept does not retain call, whose options must be within the API's limits.
func (c *Calls) Accept(ctx context.Context, call *dispatch.Submission) (id string, err error) {
	if err := c.cfg.View().App(state.AppName(call.App)).CheckBody(len(call.Body)); err != nil {
		return "", fmt.Errorf("%w: %w", frame.ErrTooLarge, err)
	}
	if err := checkDelay(call); err != nil {
		return "", err
	}
	if err := c.checkFunction(ctx, call); err != nil {
		return "", err
	}
	queue := events.Name(events.KindAsync, call.App, call.Function)
	_, durable := c.cfg.View().Durable(state.AppName(call.App), state.FunctionName(call.Function), call.Qualifier)
	if durable && call.To != nil {
		return "", errdefs.New(errdefs.ErrInvalid, "a durable function cannot store its response in a bucket")
	}
	if durable && call.OrderKey != "" && call.OrderKey != call.Key { // the key of a function's submit also routes, and then does only that
		return "", errdefs.New(errdefs.ErrInvalid, "a durable function takes no ordering key, because its executions run side by side")
	}
	if err := c.bindObjects(ctx, call); err != nil {
		return "", err
	}
	rule := c.cfg.Rules(queue)
	if call.Stream != nil {
		if err := c.admitStream(ctx, call, rule, durable); err != nil {
			return "", err
		}
	}
	deduplicated := call.Dedup != "" && call.Dedup != "id:"+call.RequestID && !call.Replace
	if durable && call.Execution == "" && deduplicated {
		call.Execution = dispatch.ExecutionName(call.Dedup, nil)
	}
	m := call.Message(c.cfg.Clock.Now())
	if err := checkKeys(m); err != nil {
		return "", err
	}
	if rule != nil && rule.Check != nil {
		invalid, err := rule.Check(ctx, m)
		if err != nil {
			return "", fmt.Errorf("validate event: %w", err)
		}
		if invalid != nil {
			return "", fmt.Errorf("%w: %w", ErrRefused, invalid)
		}
	}
	waits := call.Delay > 0 || call.Replace || c.hasRate(call)
	if durable && c.cfg.Invoke != nil && !waits {
		return call.RequestID, c.startExecution(ctx, call)
	}
	ctx, write := events.BeginWrite(ctx, call.App)
	defer write.End()
	ctx = blob.Transient(ctx)
	if call.Stream != nil {
		if err := c.storeStream(ctx, m, call.Stream); err != nil {
			return "", err
		}
	} else if len(call.Body) > events.MaxInlineBody {
		digest, size, err := c.cfg.Blobs.Put(ctx, bytes.NewReader(call.Body))
		if err != nil {
			return "", fmt.Errorf("store event payload: %w", err)
		}
		m.Body = nil
		m.Blob = digest
		m.BlobBytes = size
	}
	next, err := appendOf(queue, call, m, c.cfg.Clock.Now())
	if err != nil {
		return "", err
	}
	receipts, err := c.cfg.Log.Append(ctx, next)
	if err != nil {
		return "", fmt.Errorf("accept call of %s/%s: %w", call.App, call.Function, err)
	}
	call.Duplicate = receipts[0].GetDuplicate()
	return receipts[0].GetId(), nil
}

// checkDelay applies the limit of a call that names its version by number.
func checkDelay(call *dispatch.Submission) error {
	if call.Delay <= events.MaxVersionDelay {
		return nil
	}
	if _, err := strconv.ParseUint(call.Qualifier, 10, 64); err != nil {
		return nil
	}
	return errdefs.New(errdefs.ErrInvalid, fmt.Sprintf(
		"a call of version %s can be delayed by at most seven days, because later deploys may delete that version; name an alias instead", call.Qualifier))
}

// appendOf returns the append that stores a call's message in its function's queue.
func appendOf(queue string, call *dispatch.Submission, m *eventspb.Message, now time.Time) (a *eventspb.Append, err error) {
	a = &eventspb.Append{
		Queue: queue, Message: events.Encode(m),
		Dedup: call.Dedup, DelayMs: call.Delay.Milliseconds(), Transient: m.GetBlobBytes() > 0,
	}
	if call.Replace {
		a.Replace, err = call.Replacement(now)
	}
	return a, err
}

// startExecution bypasses the queue, so that the caller learns the execution or the reason for its refusal.
func (c *Calls) startExecution(ctx context.Context, call *dispatch.Submission) (err error) {
	call.Detach = true
	call.Started, err = c.cfg.Invoke(ctx, &call.Call)
	return err
}

// hasRate reports whether the call's function has a rate, for which calls wait in its queue.
func (c *Calls) hasRate(call *dispatch.Submission) bool {
	f := c.cfg.View().Function(state.AppName(call.App), state.FunctionName(call.Function))
	return f != nil && f.Rate().GetPerSecond() > 0
}

// checkFunction rejects calls to functions that do not exist. The function may just
// have been deployed through another node, so it checks a fresh view before failing.
func (c *Calls) checkFunction(ctx context.Context, call *dispatch.Submission) error {
	resolve := func(view *state.View) error {
		_, err := view.Resolve(state.AppName(call.App), state.FunctionName(call.Function), call.Qualifier, 0)
		return err
	}
	err := resolve(c.cfg.View())
	if err == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, freshTimeout)
	defer cancel()
	if fresh, ferr := c.cfg.Fresh(ctx); ferr == nil {
		if err = resolve(fresh); err == nil {
			return nil
		}
	}
	return dispatch.Unresolved(state.FunctionKey{App: state.AppName(call.App), Name: state.FunctionName(call.Function)}, err)
}

// Relays reports whether this node would have to read a whole response from another.
func (c *Calls) Relays(r *dispatch.Result) bool { return r.Blob != "" && !c.cfg.Holds(r.Blob) }

// OpenResponse opens the function's response body. The caller must close it.
func (c *Calls) OpenResponse(ctx context.Context, app string, r *dispatch.Result) (io.ReadCloser, error) {
	if r.Dropped {
		return nil, fmt.Errorf("the response of %d bytes was not kept: %w", r.Bytes, events.ErrQuota)
	}
	if to := r.Output; to != nil {
		return nil, errdefs.New(errdefs.ErrConflict, fmt.Sprintf("the response is the object %q in bucket %s; read it there", to.Key, to.Bucket))
	}
	if len(r.Pieces) > 0 {
		return c.cfg.Objects.ReadData(ctx, app, &eventspb.Object{Bytes: r.Bytes, Pieces: r.Pieces}), nil
	}
	if r.Blob == "" {
		return io.NopCloser(bytes.NewReader(r.Body)), nil
	}
	body, err := c.cfg.Blobs.Open(ctx, r.Blob)
	if err != nil {
		return nil, fmt.Errorf("open function response: %w", err)
	}
	return body, nil
}
