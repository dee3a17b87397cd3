package durable

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/durable/durablepb"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/redact"
)

// maxReason is Lambda's limit on the reason for a pause or a resumption.
const maxReason = 1024

// Broker is the part of the event broker that an Engine uses.
type Broker interface {
	events.Store
	events.Inspector
	// AwaitDelete blocks until an item does not exist or ctx is done.
	AwaitDelete(ctx context.Context, keyspace, key string) error
}

// Blobs stores large payloads, by their hex SHA-256.
type Blobs interface {
	// Put returns once the blob is durable.
	Put(ctx context.Context, r io.Reader) (digest string, size int64, err error)
	OpenAt(ctx context.Context, digest string, offset int64) (io.ReadCloser, error)
}

// Control reads and changes functions.
type Control interface {
	View() *state.View
	// Consistent returns a view that includes every acknowledged write.
	Consistent(ctx context.Context) (*state.View, error)
	// Submit commits a command, and returns its refusal as an error.
	Submit(ctx context.Context, command *clusterpb.Command) error
}

// Config configures an Engine. All fields except Span, Masker and Budget are required.
type Config struct {
	Broker  Broker
	Blobs   Blobs
	Control Control
	Invoker dispatch.Deliverer
	Dates   clock.Dates
	Room    events.Room
	// Permit returns an error unless a version may invoke a function.
	Permit func(caller *state.Version, target state.FunctionKey) error
	// Retry returns the policy of a function's async trigger, or nil if it has none.
	Retry func(state.FunctionKey) *dispatch.Retry
	// Report returns the destination records for an execution that has ended.
	Report func(context.Context, dispatch.Ending) ([]*eventspb.Append, error)
	// Renew restarts the timeout of an invocation, if it runs on this node. It must not block.
	Renew func(requestID string)
	// Span exports a span that has ended, and returns its W3C traceparent. It must not block.
	Span func(Span) (traceparent string)
	// Masker returns what hides a version's secrets in the errors that are recorded, or nil.
	Masker func(context.Context, *state.Version) *redact.Masker
	// MaxBody is the largest input and response of a function, in bytes.
	MaxBody int64
	Budget  *budget.Budget

	Logger     zerolog.Logger
	Registerer prometheus.Registerer
}

// Engine serves all of a cluster's executions on one node. It is safe for concurrent use. Its methods
// block until a quorum has answered. They return ErrNotFound for an unknown execution, unless they
// say otherwise. Callers must not change the messages that they get.
type Engine struct {
	cfg     Config
	log     zerolog.Logger
	cache   *cache
	metrics *metrics
	// stopping is done once invocations should go on elsewhere.
	stopping context.Context
	stop     context.CancelFunc
	// draining is done once callers should wait for their executions elsewhere.
	draining context.Context
	drain    context.CancelFunc
	// callers counts the calls of Invoke in progress.
	callers atomic.Int64
}

// New returns an Engine and registers its metrics.
func New(cfg Config) (*Engine, error) {
	var p errdefs.Problems
	p.Check(cfg.Broker != nil && cfg.Blobs != nil && cfg.Room != nil, "storage needs Broker, Blobs and Room")
	p.Check(cfg.Invoker != nil && cfg.Renew != nil && cfg.MaxBody > 0, "invocations need Invoker, Renew and MaxBody")
	p.Check(cfg.Control != nil && cfg.Permit != nil && cfg.Retry != nil && cfg.Dates != nil, "decisions need Control, Permit, Retry and Dates")
	p.Check(cfg.Report != nil && cfg.Registerer != nil, "reports need Report and Registerer")
	if err := p.Err(); err != nil {
		return nil, fmt.Errorf("configure durable executions: %w", err)
	}
	m, err := newMetrics(cfg.Registerer)
	if err != nil {
		return nil, fmt.Errorf("register the metrics of durable executions: %w", err)
	}
	e := &Engine{cfg: cfg, log: cfg.Logger.With().Str("component", "durable").Logger(), cache: newCache(), metrics: m}
	e.stopping, e.stop = context.WithCancel(context.Background())
	e.draining, e.drain = context.WithCancel(context.Background())
	return e, nil
}

// Yield makes the invocations that depend on this node end between two steps, from now on. It does not block.
func (e *Engine) Yield() { e.stop() }

// Drain waits until no synchronous call is waiting for an execution, and ends those that still are when
// ctx is done. Their executions go on.
func (e *Engine) Drain(ctx context.Context) {
	for e.callers.Load() > 0 && backoff.Sleep(ctx, 10*time.Millisecond) {
	}
	e.drain()
}

// Checkpoint applies a batch of updates, wholly or not at all. It returns the operations that the
// function has not seen, and its next token. Without a token, the invocation must end. The error
// for an unknown execution is ErrToken. No quota refuses a checkpoint, but a full one ends the
// invocation between two steps, and an overdrawn one at once.
func (e *Engine) Checkpoint(ctx context.Context, ref Ref, q *Checkpoint) (news Page, next string, err error) {
	begun := time.Now()
	if err := q.validate(); err != nil {
		return news, "", err
	}
	resolve, err := e.resolver(ctx, q)
	if err != nil {
		return news, "", err
	}
	noRoom := e.checkRoom(ctx, ref.App, q.size())
	var seen uint32
	c, err := e.update(ctx, ref, func(c *change) (err error) {
		if noRoom != nil || e.stopping.Err() != nil {
			c.yield(c.head.GetInvocation().GetRequestId())
		}
		e.maskUpdates(ctx, c.head, q)
		seen, err = c.checkpoint(q, resolve)
		if inv := c.head.Invocation; inv != nil && errors.Is(noRoom, events.ErrOverdrawn) {
			inv.Revoked = true // its steps may overlap forever
			c.head.Runnable = true
		}
		return err
	})
	if err != nil {
		return news, "", orUnknown(err, ErrToken)
	}
	switch inv := c.head.Invocation; {
	case inv == nil:
	case !inv.Revoked:
		next = token(inv, inv.Checkpoints)
		if len(q.Updates) > 0 && len(c.entries) > 0 {
			e.cfg.Renew(inv.RequestId)
		}
	case q.IgnoresRevocation:
		return news, "", ErrToken
	}
	n := e.encoder(ctx)
	news, err = n.page(c.snapshot, cursor{seen: seen}, maxEvents, pageBytes)
	if next != "" && c.head.Invocation.Yield && c.head.Runnable { // the next invocation runs the held steps
		news.Operations = append(news.Operations, n.operation(c.hold()))
	}
	e.metrics.checkpoints.Observe(time.Since(begun).Seconds())
	return news, next, err
}

// orUnknown replaces ErrNotFound.
func orUnknown(err, unknown error) error {
	if errors.Is(err, ErrNotFound) {
		return unknown
	}
	return err
}

// Stop ends an execution, and returns it. why may be nil. A running step is not interrupted, but its
// end is not recorded. Stopping an execution that has ended changes nothing.
func (e *Engine) Stop(ctx context.Context, ref Ref, why *Failure) (*durablepb.Execution, error) {
	if why.payload().GetSize() > maxResult {
		return nil, fmt.Errorf("%w: an error may have %d bytes", ErrConstraint, maxResult)
	}
	if size := why.payload().GetSize(); size > 2*maxReason { // a stop with a short reason always works
		if err := e.checkOverdraft(ctx, ref.App, size); err != nil {
			return nil, err
		}
	}
	return headOf(e.update(ctx, ref, func(c *change) error { c.stop(why); return nil }))
}

// Pause stops the invocations of an open execution, and returns it. A running one ends once no step
// is running. If timeout is true, the pause also postpones the execution's deadline.
func (e *Engine) Pause(ctx context.Context, ref Ref, reason string, timeout bool) (*durablepb.Execution, error) {
	return headOf(e.update(ctx, ref, func(c *change) error { return errors.Join(checkReason(reason), c.pause(reason, timeout)) }))
}

// Resume undoes Pause. Resuming an execution that is running changes nothing.
func (e *Engine) Resume(ctx context.Context, ref Ref, reason string) (*durablepb.Execution, error) {
	if err := e.checkOverdraft(ctx, ref.App, int64(len(reason))); err != nil {
		return nil, err
	}
	return headOf(e.update(ctx, ref, func(c *change) error { return errors.Join(checkReason(reason), c.resume(reason)) }))
}

func checkReason(reason string) error {
	if len(reason) > maxReason || !utf8.ValidString(reason) {
		return fmt.Errorf("%w: a reason may have %d bytes of UTF-8", ErrConstraint, maxReason)
	}
	return nil
}

func headOf(c *change, err error) (*durablepb.Execution, error) {
	if err != nil {
		return nil, err
	}
	return c.head, nil
}

// Callback answers a callback. It returns ErrCallbackClosed unless an execution waits for it. Use
// [ParseCallback] to authorize the caller.
func (e *Engine) Callback(ctx context.Context, id string, a Answer) error {
	ref, err := ParseCallback(id)
	if err != nil {
		return err
	} else if len(a.Result) > maxMessage || !utf8.Valid(a.Result) || a.Failure.payload().GetSize() > maxResult {
		return fmt.Errorf("%w: a callback's result may have %d bytes of UTF-8, and its error %d", ErrConstraint, maxMessage, maxResult)
	}
	if size := int64(len(a.Result)) + a.Failure.payload().GetSize(); size > 0 {
		if err := e.checkOverdraft(ctx, ref.App, size); err != nil {
			return err
		}
	}
	a.Result = append([]byte(nil), a.Result...) // the cache keeps it
	_, err = e.update(ctx, ref, func(c *change) error { return c.answer(id, a) })
	return orUnknown(err, ErrCallbackClosed)
}

// Delete removes an execution that has ended, with its dead letter. That frees its name.
func (e *Engine) Delete(ctx context.Context, ref Ref) error {
	head, revision, err := e.head(ctx, ref)
	if err != nil {
		return err
	} else if head.EndMs == 0 {
		return conflict("execution %s is %s; stop it first", head.Name, head.Status)
	}
	purges, err := e.withdraw(ctx, head)
	if err != nil {
		return err
	}
	_, err = e.cfg.Broker.Commit(ctx, &eventspb.Txn{
		Purges:     purges,
		Conditions: []*eventspb.Condition{atRevision(ref.keyspace(), headPrefix+ref.ID, revision)},
		Deletes:    []*eventspb.Delete{{Keyspace: ref.keyspace(), Key: headPrefix + ref.ID}, {Keyspace: ref.keyspace(), Key: namePrefix + head.Name}},
	})
	if isConflict(err) {
		return ErrNotFound
	}
	return err
}

// now returns the date in Unix milliseconds. After a start, it waits until the voters have confirmed it.
func (e *Engine) now(ctx context.Context) (int64, error) {
	for {
		if now, confirmed := e.cfg.Dates(); confirmed {
			return now.UnixMilli(), nil
		} else if !backoff.Sleep(ctx, 50*time.Millisecond) {
			return 0, errdefs.New(events.ErrUnavailable, "this node has not compared its clock with a majority of the voters yet")
		}
	}
}

// checkRoom charges bytes to an app. It returns events.ErrQuota if its executions must wait, and
// leaves other failures to the commit that follows.
func (e *Engine) checkRoom(ctx context.Context, app string, bytes int64) error {
	done, err := e.cfg.Room(ctx, app, uint64(bytes))
	if err == nil {
		done()
	} else if errors.Is(err, events.ErrQuota) {
		return err
	}
	return nil
}

// checkOverdraft is like checkRoom for a change that cannot wait. It returns only events.ErrOverdrawn.
func (e *Engine) checkOverdraft(ctx context.Context, app string, bytes int64) error {
	if err := e.checkRoom(ctx, app, bytes); errors.Is(err, events.ErrOverdrawn) {
		return err
	}
	return nil
}

// limits returns an app's limits, or nil.
func (e *Engine) limits(app string) *clusterpb.Limits {
	if a := e.cfg.Control.View().App(state.AppName(app)); a != nil {
		return a.Limits
	}
	return nil
}
