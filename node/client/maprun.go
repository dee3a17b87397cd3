package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/covey-dev/covey/node/client/wire"
)

const (
	progressInterval = 100 * time.Millisecond
	// maxMapMemory limits the payloads and responses in memory, apart from those of a single input.
	maxMapMemory = 16 << 20
	// maxBatchedAhead replaces MaxMapParallel as the limit of unreported inputs, if they come in batches.
	maxBatchedAhead = 100_000
)

// mapRun is the state of one call of [Client.Map]. The caller's goroutine owns it. Requests run on
// workers, each of which returns a function that applies its outcome.
//
// A call goes from fresh to pending, then to downloads if its response is large, and to releases once
// its inputs are reported. From releases it returns to fresh if it must be repeated.
type mapRun struct {
	MapOptions
	client *Client
	// nonce keeps the cluster from taking a resumed run's submissions for duplicates.
	nonce  string
	inputs <-chan MapInput // nil once no more are to be read
	window mapWindow

	workers  sync.WaitGroup
	outcomes chan func() error
	working  int // workers whose outcome has not been applied

	batch     mapBatch
	fresh     []*mapCall // in the order of their inputs
	sender    mapSender
	pending   []*mapCall // the calls that the cluster may have, oldest first
	poller    mapPoller
	reporter  mapReporter
	downloads []*mapCall
	fetching  int
	// aside holds the failed calls that get a second try, oldest first. lastBusy is when the run last had a call beside them.
	aside    []mapFailure
	lastBusy time.Time
	finished map[int]*mapItem // by position, until they are reported
	releases []*mapCall
	// unreleased has the IDs of all these calls.
	unreleased map[string]bool
	// releasing is set while a request is under way, and releaseDue once it is time for the next.
	releasing, releaseDue bool

	read, reported int
	memory         int64 // bytes of payloads and responses
	progress       MapProgress
	// tried counts the inputs that were not saved, and firstFailed the failures among the first StopAfter of them.
	tried, firstFailed int
	succeeded, stopped bool

	// Workers share these.
	uploadsOver, downloadsOver *spread
	reached                    atomic.Bool // set once the cluster has answered
	outage                     atomic.Pointer[error]
	sent, received             atomic.Int64
}

// mapItem is an input between its reading and its report.
type mapItem struct {
	MapResult
	position int
	// first marks the inputs that StopAfter looks at.
	first bool
	// element is the payload, while the input is part of a batch.
	element []byte
	// from is the call to release after the report, or nil.
	from *mapCall
}

// mapCall is the call for an input or a batch.
type mapCall struct {
	id    string
	items []*mapItem
	input MapInput
	// unsure means that the cluster may already have the call, and adopted that it did.
	unsure, adopted bool
	// alone means that the call has met a full quota, and waits until the run holds nothing else.
	alone bool
	// again means that the call is repeated after its release, and repeats how often it has been.
	again   bool
	repeats int
	// spent counts the attempts of the failed call that this one repeats.
	spent uint32
	// running is when the call was first seen running with that many attempts, or zero.
	running  time.Time
	attempts uint32
	// charge is the call's share of the app's storage.
	charge mapCharge
	// status is set once the call has finished, and earlier if it had before this run looked for it.
	status     *wire.Invocation
	earlier    bool
	unreported int
}

func newMapRun(c *Client, inputs <-chan MapInput, opts MapOptions) *mapRun {
	return &mapRun{
		MapOptions: opts, client: c, nonce: ulid.Make().String(), inputs: inputs, window: mapWindow{limit: opts.Parallel},
		outcomes: make(chan func() error), finished: map[int]*mapItem{}, unreleased: map[string]bool{},
		uploadsOver: newSpread(c), downloadsOver: newSpread(c),
		progress: MapProgress{Nodes: map[string]MapShare{}},
		poller:   mapPoller{began: time.Now(), swept: time.Now(), pause: minMapPoll},
	}
}

// begin sets the run's version, unless the caller has, learns how much room the app has, and announces the run.
func (r *mapRun) begin(ctx context.Context) error {
	if r.Version == 0 {
		err := r.persist(ctx, func() error {
			v, err := r.client.MapVersion(ctx, r.MapOptions)
			if err == nil {
				r.Version = v.Number
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	found, err := r.lookUp(ctx, wire.InvocationLookup{Function: r.Call.Function})
	if err != nil {
		return err
	}
	r.window.observe(found.backlog, 0, 0, time.Now())
	return r.announce(ctx)
}

// loop returns once every input is reported and released, or a run that has stopped has no calls left.
func (r *mapRun) loop(ctx context.Context) error {
	tick := time.NewTicker(progressInterval)
	defer tick.Stop()
	for {
		if err := r.advance(ctx); err != nil {
			return err
		}
		exhausted := r.inputs == nil && r.reported == r.read
		if (exhausted || r.stopped) && r.idle() {
			return ctx.Err() // an interrupt may be why the inputs have ended
		}
		var inputs <-chan MapInput
		if r.wantsInput() {
			inputs = r.inputs
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case in, more := <-inputs:
			r.take(in, more)
		case apply := <-r.outcomes:
			r.working--
			if err := apply(); err != nil {
				return err
			}
		case <-r.sender.linger:
			r.sender.linger = nil
		case <-r.poller.timer:
			r.poll(ctx)
		case <-tick.C:
			r.releaseDue = true
			r.closeStaleBatch()
			r.showProgress()
			r.reportIfDue(ctx)
		}
	}
}

// advance moves every input as far as it can go without waiting.
func (r *mapRun) advance(ctx context.Context) error {
	r.resumeAside(time.Now())
	if err := r.report(); err != nil {
		return err
	}
	if r.stopped && r.idle() {
		r.discardFailures()
	}
	r.download(ctx)
	r.release(ctx)
	if err := r.submit(ctx); err != nil {
		return err
	}
	r.schedulePoll()
	return nil
}

// spawn runs work on a worker, which must end soon after the context of the loop. The function that
// work returns runs on the run's own goroutine.
func (r *mapRun) spawn(work func() (apply func() error)) {
	r.working++
	r.workers.Go(func() { r.outcomes <- work() })
}

func (r *mapRun) awaitWorkers() {
	for ; r.working > 0; r.working-- {
		_ = (<-r.outcomes)() // the run has ended
	}
	r.workers.Wait()
}

// unfinished counts the calls that the cluster has or is getting.
func (r *mapRun) unfinished() int { return r.sender.calls + len(r.pending) }

// idle reports whether waiting would free nothing.
func (r *mapRun) idle() bool {
	return r.unfinished()+len(r.downloads)+r.fetching+len(r.releases) == 0 && !r.releasing
}

func (r *mapRun) wantsInput() bool {
	ahead := min(MaxMapParallel*max(r.Batch, 1), maxBatchedAhead)
	hasRoom := r.read-r.reported+len(r.releases) < ahead && r.memory < maxMapMemory
	return r.inputs != nil && hasRoom && r.unfinished()+len(r.fresh) < r.window.size(r.succeeded)
}

// take begins an input, or notes that there are no more.
func (r *mapRun) take(in MapInput, more bool) {
	if !more {
		r.inputs = nil
		r.closeBatch()
		return
	}
	item := &mapItem{position: r.read, MapResult: MapResult{Name: in.Name, Number: in.Number, Saved: in.Saved, Digest: r.Digest(in), Err: in.Err}}
	r.read++
	if !in.Saved {
		r.tried++
		item.first = r.tried <= r.StopAfter
	}
	if in.Err == nil && !in.Saved && r.Batch > 0 {
		item.Err = checkElement(in)
	}
	switch {
	case in.Saved:
		if r.Batch == 0 { // the earlier command may have died before it released the call
			item.from = &mapCall{id: r.callID([]*mapItem{item}, in.Output), unreported: 1}
		}
		r.finish(item, true)
	case item.Err != nil:
		r.finish(item, false)
	case r.Batch > 0:
		r.addToBatch(item, in.Body)
	default:
		r.enqueue([]*mapItem{item}, in)
	}
	if r.Batch > 0 && r.read%r.Batch == 0 { // fixed boundaries let a resumed run make the same batches
		r.closeBatch()
	}
}

// finish counts an input whose outcome is known, and lets it wait for its turn.
func (r *mapRun) finish(item *mapItem, earlier bool) {
	r.progress.count(item.Err, earlier)
	r.memory += int64(len(item.Body))
	if r.Unordered {
		item.position = r.reported + len(r.finished)
	}
	r.finished[item.position] = item
	if item.Err == nil {
		r.succeeded = r.succeeded || !item.Saved
		return
	}
	r.noteFailure(item)
	if r.Failure != nil {
		r.Failure(item.MapResult, true)
	}
	r.countFirstFailure(item)
}

// countFirstFailure stops the run once the inputs that StopAfter looks at have all failed.
func (r *mapRun) countFirstFailure(item *mapItem) {
	if !item.first {
		return
	}
	item.first = false
	r.firstFailed++
	if r.firstFailed == r.StopAfter && !r.succeeded && r.hasMore() {
		r.stopped = true
		r.take(MapInput{}, false)
	}
}

// hasMore reports whether some inputs may be unread, or have no call yet.
func (r *mapRun) hasMore() bool {
	unread := r.inputs != nil && (r.Total == nil || r.Total() != r.read)
	return unread || len(r.fresh) > 0
}

func (p *MapProgress) count(failure error, earlier bool) {
	if failure != nil {
		p.Failed++
	} else {
		p.Succeeded++
	}
	if earlier {
		p.Earlier++
	}
}

func (p *MapProgress) countCall(call *wire.Invocation) {
	if call.Node == "" {
		return
	}
	share := p.Nodes[call.Node]
	share.Calls++
	share.Took += time.Duration(call.Took)
	if call.Status != wire.InvocationSucceeded {
		share.Failed++
	}
	p.Nodes[call.Node] = share
}

// report hands the caller the inputs whose turn has come.
func (r *mapRun) report() error {
	for item := r.finished[r.reported]; item != nil; item = r.finished[r.reported] {
		if err := r.Result(item.MapResult); err != nil {
			return err
		}
		item.removeFile()
		r.memory -= int64(len(item.Body))
		delete(r.finished, r.reported)
		r.reported++
		if c := item.from; c != nil {
			c.unreported--
			if c.unreported == 0 {
				r.discard(c)
			}
		}
	}
	return nil
}

// discardFailures releases the failed calls whose turn will not come, or they would stay as dead letters.
func (r *mapRun) discardFailures() {
	for _, item := range r.finished {
		if item.Err != nil && item.from != nil {
			r.discard(item.from)
			item.from = nil
		}
	}
}

func (item *mapItem) removeFile() {
	if item.File != "" {
		_ = os.Remove(item.File) // the caller may have renamed it
	}
}

// removeFiles removes the responses whose turn has not come.
func (r *mapRun) removeFiles() {
	for _, item := range r.finished {
		item.removeFile()
	}
}

func (r *mapRun) showProgress() {
	if r.Progress == nil {
		return
	}
	p := r.progress
	p.Nodes = maps.Clone(p.Nodes)
	p.Sent = r.sent.Load()
	p.Received = r.received.Load()
	p.WaitsFor = r.poller.waitsFor
	p.Slow = r.straggler(time.Now())
	if outage := r.outage.Load(); outage != nil {
		p.Outage = *outage
	}
	r.Progress(p)
}

// errOutage ends a run whose cluster has been unavailable for longer than its patience.
var errOutage = errors.New("gave up waiting for the cluster")

// persist repeats an idempotent request during an outage. A cluster that has never answered is more
// likely a wrong address, so it gets no patience. Workers may call it.
func (r *mapRun) persist(ctx context.Context, request func() error) error {
	var began time.Time // of the outage, and not of a long transfer before it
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
		if try == 0 {
			began = time.Now()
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

// refusedWith reports whether the cluster has answered with one of the codes.
func refusedWith(err error, codes ...wire.Code) bool {
	refusal, ok := errors.AsType[*Error](err)
	return ok && slices.Contains(codes, refusal.Code)
}
