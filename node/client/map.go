package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// DefaultMapParallel is the default of [MapOptions.Parallel].
	DefaultMapParallel = 1000
	// MaxMapParallel is the most inputs that [Client.Map] has read and not yet reported. In order, that is
	// also how far it runs ahead of an input that is slow or is being retried.
	MaxMapParallel = 10_000
	// MaxMapRun is the longest name of a run. The ID of a call must have room for more.
	MaxMapRun = 26

	defaultMapPatience = 5 * time.Minute
	// maxHeldBytes limits the responses that wait for their turn. Map fetches the others again.
	maxHeldBytes     = 4 << 20
	progressInterval = 100 * time.Millisecond
)

// MapInput is one input of [Client.Map].
type MapInput struct {
	// Name, such as a path, and Number, such as that of a line, tell the input from others with the same
	// body. One of them must be set, and a resumed run must give the same ones.
	Name   string
	Number uint32
	Body   []byte
	// ContentType overrides that of [MapOptions.Call].
	ContentType string
	// Err, if set, makes the input fail without a call, in its place among the results.
	Err error
}

// MapResult is the outcome of one input.
type MapResult struct {
	// Name and Number are those of the input.
	Name   string
	Number uint32
	// Digest is that of the input; see [MapOptions.Digest].
	Digest [sha256.Size]byte
	// Call is nil if the cluster never accepted the input.
	Call *wire.Invocation
	// Body is the function's response, unless Err is set.
	Body []byte
	Err  error
}

// MapProgress counts the inputs of a run.
type MapProgress struct {
	// Succeeded and Failed count the inputs that have finished, also if their turn has not come yet.
	Succeeded, Failed int
	// Earlier is how many of those had finished before the run was resumed.
	Earlier int
	// Nodes holds the part of each node that made a last attempt, by its ID.
	Nodes map[string]MapShare
	// Outage is the error that Map is waiting out, or nil.
	Outage error
	// WaitsFor is set while no node can run the calls, as in "a node with pool=rented". Map waits for one without a limit.
	WaitsFor string
	// After an early end, Cancelled counts the calls that Map has cancelled, and Left those that may go on.
	Cancelled, Left int
}

// MapShare is one node's part of a run.
type MapShare struct {
	Calls, Failed int
	Took          time.Duration
}

// MapOptions configures [Client.Map].
type MapOptions struct {
	// Call names the function, and has what all calls share. Map sets Body and RequestID.
	Call Call
	// Run names the run, in up to [MaxMapRun] characters that a request ID may have. Use a new name
	// unless Resume is set.
	Run string
	// Resume adopts the calls that the run has made before, and repeats only those that were cancelled.
	// The cluster keeps a result for a day.
	Resume bool
	// Version is the version of all calls. If it is 0, Map asks [Client.MapVersion] once.
	Version uint64
	// Parallel limits the calls that are waiting or running. If it is too low, CPUs stay idle. If it is
	// too high, calls may wait beyond their maximum age, which is six hours by default.
	Parallel int
	// Unordered reports results as they arrive.
	Unordered bool
	// Patience is how long Map waits out an outage. The default is five minutes. Beyond ten, a call whose
	// acceptance was lost in the outage may be made twice.
	Patience time.Duration
	// Result gets each input's outcome once, in the order of the inputs. An error ends the run.
	Result func(MapResult) error
	// Progress, if set, is called ten times a second. It never overlaps with Result.
	Progress func(MapProgress)
}

func (o *MapOptions) validate() error {
	var errs []error
	if !wire.ValidRequestID(o.Run) || len(o.Run) > MaxMapRun {
		errs = append(errs, fmt.Errorf("MapOptions.Run: %q must be 1 to %d letters, digits, dots, underscores or hyphens", o.Run, MaxMapRun))
	}
	if o.Parallel < 1 || o.Parallel > MaxMapParallel {
		errs = append(errs, fmt.Errorf("MapOptions.Parallel: %d is not between 1 and %d", o.Parallel, MaxMapParallel))
	}
	if o.Result == nil {
		errs = append(errs, errors.New("MapOptions.Result is required"))
	}
	return errors.Join(errs...)
}

// mapRun is the state of one call of [Client.Map]. One goroutine submits inputs, one polls for
// their results, and the caller's reports them.
type mapRun struct {
	MapOptions
	client *Client
	// unreported and unfinished hold a token for each such input.
	unreported, unfinished chan struct{}
	// finished has room for every unreported input, so a send never blocks.
	finished chan *mapTask
	held     atomic.Int64 // bytes of the responses in unreported tasks
	reached  atomic.Bool  // set once the cluster has answered
	accepted atomic.Bool  // set once it has accepted a call
	outage   atomic.Pointer[error]
	waitsFor atomic.Pointer[string]

	mu      sync.Mutex
	pending []*mapTask // the calls that the cluster may have, oldest first
}

// mapTask is an input on its way. It belongs to one goroutine at a time.
type mapTask struct {
	MapResult
	position int
	id       string
	earlier  bool
}

// Map calls a function asynchronously for each input, until inputs is closed and all have a result.
// Its memory does not grow with their number. A failed input does not stop the others, and is no error of Map.
//
// If ctx ends or an error ends the run, Map cancels the calls that are waiting, and leaves the running
// ones to finish. As every asynchronous call, an input may run twice if its node dies, but it has one result.
// Durable functions are not supported.
func (c *Client) Map(ctx context.Context, inputs <-chan MapInput, opts MapOptions) (MapProgress, error) {
	opts.Call.App = cmp.Or(opts.Call.App, "default")
	opts.Parallel = cmp.Or(opts.Parallel, DefaultMapParallel)
	opts.Patience = cmp.Or(opts.Patience, defaultMapPatience)
	if err := opts.validate(); err != nil {
		return MapProgress{}, fmt.Errorf("configure map: %w", err)
	}
	r := &mapRun{
		MapOptions: opts, client: c, finished: make(chan *mapTask, MaxMapParallel),
		unreported: make(chan struct{}, MaxMapParallel), unfinished: make(chan struct{}, opts.Parallel),
	}
	if err := r.resolve(ctx); err != nil {
		return MapProgress{}, err
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	total := make(chan int, 1)
	var workers sync.WaitGroup // both end with ctx
	workers.Go(func() {
		n, err := r.submitAll(ctx, inputs)
		if err != nil {
			stop(err)
			return
		}
		total <- n
	})
	workers.Go(func() { stop(r.poll(ctx)) })

	progress := MapProgress{Nodes: map[string]MapShare{}}
	err := r.report(ctx, total, &progress)
	if ctx.Err() != nil && err != nil {
		err = context.Cause(ctx)
	}
	stop(err)
	workers.Wait()
	for len(r.finished) > 0 {
		progress.count(<-r.finished)
	}
	if err == nil {
		return progress, nil
	}
	progress.Left = len(r.pending)
	if !errors.Is(err, errOutage) {
		err = errors.Join(err, r.cancelWaiting(context.WithoutCancel(ctx), &progress))
	}
	return progress, err
}

// report hands finished tasks to the caller, until it has seen as many as total announces.
func (r *mapRun) report(ctx context.Context, total <-chan int, progress *MapProgress) error {
	tick := time.NewTicker(progressInterval)
	defer tick.Stop()
	early := map[int]*mapTask{} // by position
	reported := 0
	for inputs := -1; reported != inputs; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case inputs = <-total:
		case <-tick.C:
			r.showProgress(*progress)
		case t := <-r.finished:
			progress.count(t)
			if r.Unordered {
				t.position = reported
			}
			early[t.position] = t
		}
		for t := early[reported]; t != nil; t = early[reported] {
			if err := r.deliver(ctx, t, progress); err != nil {
				return err
			}
			delete(early, reported)
			reported++
			<-r.unreported
		}
	}
	return nil
}

func (r *mapRun) showProgress(p MapProgress) {
	if r.Progress == nil {
		return
	}
	p.Nodes = maps.Clone(p.Nodes)
	if outage := r.outage.Load(); outage != nil {
		p.Outage = *outage
	}
	if node := r.waitsFor.Load(); node != nil {
		p.WaitsFor = *node
	}
	r.Progress(p)
}

func (p *MapProgress) count(t *mapTask) {
	failed := 0
	if t.Err != nil {
		failed = 1
	}
	p.Failed += failed
	p.Succeeded += 1 - failed
	if t.earlier {
		p.Earlier++
	}
	if t.Call != nil && t.Call.Node != "" {
		share := p.Nodes[t.Call.Node]
		share.Calls++
		share.Failed += failed
		share.Took += time.Duration(t.Call.Took)
		p.Nodes[t.Call.Node] = share
	}
}

// deliver fetches a task's response if it lacks that, and gives the task to the caller.
func (r *mapRun) deliver(ctx context.Context, t *mapTask, progress *MapProgress) error {
	r.held.Add(-int64(len(t.Body)))
	if t.Err != nil || int64(len(t.Body)) == t.Call.Bytes {
		return r.Result(t.MapResult)
	}
	var body bytes.Buffer
	err := r.persist(ctx, func() error {
		body.Reset()
		err := r.client.InvocationResult(ctx, r.Call.App, t.id, &body)
		if _, truncated := errors.AsType[*callerError](err); truncated {
			return &UnknownOutcomeError{RequestID: t.id, Err: err}
		}
		return err
	})
	refusal, refused := errors.AsType[*Error](err)
	switch {
	case err == nil:
		t.Body = body.Bytes()
	case refused && (refusal.Code == wire.CodeLimit || refusal.Code == wire.CodeNotFound): // over the quota, or expired
		t.Err = fmt.Errorf("read its response: %w", err)
		progress.Succeeded--
		progress.Failed++
	default:
		return fmt.Errorf("read the result of %s: %w", t.id, err)
	}
	return r.Result(t.MapResult)
}

// finish passes a task on to be reported. found is nil if the task has failed without a call.
func (r *mapRun) finish(t *mapTask, found *wire.FoundInvocation) {
	if found != nil {
		t.Call = new(found.Invocation) // a copy, which does not keep the other responses alive
		t.Err = failureOf(t.Call)
		if t.Err == nil && found.Version != r.Version { // an older node lets a trigger override the call's version
			t.Err = fmt.Errorf("it ran on version %d instead of %d; remove the qualifier from the function's async trigger", found.Version, r.Version)
		}
		t.Call.Error = nil // it may have a long stack
		if size := int64(len(found.Response)); r.held.Load()+size <= maxHeldBytes {
			r.held.Add(size)
			t.Body = found.Response
		}
	}
	r.finished <- t
	<-r.unfinished
}

// failureOf returns why a finished call did not succeed, or nil.
func failureOf(call *wire.Invocation) error {
	if call.Status == wire.InvocationSucceeded {
		return nil
	}
	var raised wire.FunctionError
	if json.Unmarshal(call.Error, &raised) != nil || raised.Message == "" {
		return fmt.Errorf("%w: %.1000s", ErrFunction, cmp.Or(call.Reason, call.Status))
	}
	if raised.Type == "" {
		return fmt.Errorf("%w: %.1000s", ErrFunction, raised.Message)
	}
	return fmt.Errorf("%w: %.100s: %.1000s", ErrFunction, raised.Type, raised.Message)
}

// errOutage ends a run whose cluster has been unavailable for longer than its patience.
var errOutage = errors.New("gave up waiting for the cluster")

// persist repeats an idempotent request during an outage. A cluster that has never answered is more
// likely a wrong address, so it gets no patience.
func (r *mapRun) persist(ctx context.Context, request func() error) error {
	began := time.Now()
	for try := 0; ; try++ {
		err := request()
		if err == nil {
			r.reached.Store(true)
			r.outage.Store(nil)
			return nil
		}
		if _, answered := errors.AsType[*Error](err); answered {
			r.reached.Store(true)
		}
		if !transient(err) || !r.reached.Load() || ctx.Err() != nil {
			return err
		}
		if time.Since(began) > r.Patience {
			return fmt.Errorf("%w after %v: %w", errOutage, r.Patience, err)
		}
		r.outage.Store(&err)
		if !sleep(ctx, backoff(r.client.cfg.BackoffMin, r.client.cfg.BackoffMax, min(try, 16))) {
			return ctx.Err()
		}
	}
}

// transient reports whether the same request may succeed later.
func transient(err error) bool {
	if _, unknown := errors.AsType[*UnknownOutcomeError](err); unknown {
		return true
	}
	return errors.Is(err, ErrUnavailable) || errors.Is(err, ErrBusy) || errors.Is(err, ErrTimeout)
}
