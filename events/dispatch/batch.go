package dispatch

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/events/notify"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// batch holds the leased tasks that this node processes together.
type batch struct {
	d     *Dispatcher
	queue string
	kind  events.Kind
	rule  *Rule
	stay  stay
	// leased is false if an engine outside the cluster holds the messages.
	leased bool
	tasks  []*events.Task
	// outcomes is parallel to tasks.
	outcomes []outcome
	room     room
	// began counts the calls that may have reached the handler.
	began int32
	// input is an asynchronous call's payload, if that is too large for memory.
	input *plugins.Input
	// fetch is set once the batch has asked to fetch stored payloads. offerAt is from when another node may have them.
	fetch   *fetch
	offerAt time.Time
	// leaveTurn ends the turn of the running call early. ended is set once callsEnded has run.
	leaveTurn func()
	ended     bool
	// storing is the context for storing responses. It has no budget, whose refusal would waste a finished call.
	storing context.Context
	// onEnd releases the inputs and the stored responses.
	onEnd []func()
}

// end releases what the batch has kept for its settlements.
func (b *batch) end() {
	for _, f := range b.onEnd {
		f()
	}
}

// setAll gives every task the same outcome.
func (b *batch) setAll(o outcome) {
	for i := range b.outcomes {
		b.outcomes[i] = o
	}
}

// run determines each task's outcome. It rejects ineligible messages and invokes the
// function with the rest.
func (b *batch) run(ctx context.Context) {
	ctx, hold := b.d.cfg.Budget.Hold(ctx, budget.Share{Kind: budget.Event, Name: b.rule.App})
	defer hold.Release()
	if b.leased && b.retryOf(b.tasks[0].GetMessage()).Attempts == 1 {
		b.stay = stayNever
	}
	indexes := make([]int, 0, len(b.tasks)) // of the tasks to deliver
	for i, t := range b.tasks {
		if o, ok := b.admit(ctx, t); ok {
			indexes = append(indexes, i)
		} else {
			b.outcomes[i] = o
		}
	}
	b.endFetch()
	b.deliverInTurn(ctx, b.calls(indexes), maxTurn)
	for _, i := range indexes { // a lost lease overrides any outcome, and a cancellation any but success
		o, revoked := revokedOutcome(b.tasks[i].Revoked)
		if revoked && (o.kind == leaseLost || b.outcomes[i].kind != succeeded) {
			b.outcomes[i] = o
		}
	}
}

// calls divides tasks into calls. A retried event gets its own call, because a poison message would fail
// the others until all were dead-lettered. Each event for a durable function gets its own call too.
func (b *batch) calls(indexes []int) (all [][]int) {
	for len(indexes) > 0 {
		n := slices.IndexFunc(indexes, func(i int) bool { return b.rule.Durable || b.tasks[i].GetLease().GetAttempt() > 1 })
		if n < 0 {
			n = len(indexes)
		}
		n = max(n, 1)
		all = append(all, indexes[:n])
		indexes = indexes[n:]
	}
	return all
}

// maxTurn is how long the calls of one batch go on before the finished ones are acknowledged.
const maxTurn = time.Second

// deliverInTurn makes calls in order. It holds back the remaining calls once limit has passed, the node
// drains, or a call leaves an event unfinished, which a partition's later records must not overtake.
func (b *batch) deliverInTurn(ctx context.Context, calls [][]int, limit time.Duration) {
	began := time.Now()
	stop := false
	for _, indexes := range calls {
		if stop {
			for _, i := range indexes {
				b.outcomes[i] = outcome{kind: heldBack}
			}
			continue
		}
		b.deliver(ctx, indexes)
		stop = time.Since(began) > limit || b.d.draining.Err() != nil || slices.ContainsFunc(indexes, b.unfinished)
	}
}

// unfinished reports whether a task's outcome may lead to another delivery.
func (b *batch) unfinished(i int) bool {
	if b.outcomes[i].kind == failed {
		return b.mayRetry(b.tasks[i].Delivery, &b.outcomes[i])
	}
	return slices.Contains([]kind{notStarted, interrupted, nodeLost, leaseLost, heldBack}, b.outcomes[i].kind)
}

// deliver invokes the function with the given tasks, halving the batch if it is too
// large for one call. If a batch gets a final error, each event gets a call of its own, to find the one that causes it.
func (b *batch) deliver(ctx context.Context, indexes []int) {
	indexes = b.holdBack(indexes)
	if len(indexes) == 0 {
		return
	}
	if b.rule.Target != nil {
		for _, i := range indexes {
			b.outcomes[i] = b.relay(ctx, i)
		}
		return
	}
	req, err := b.request(indexes...)
	if err != nil {
		indexes = slices.DeleteFunc(slices.Clone(indexes), b.cannotEncode)
		if len(indexes) == 0 {
			return
		}
		req, err = b.request(indexes...)
	}
	if err != nil && len(indexes) == 1 {
		b.outcomes[indexes[0]] = encodeFailed(err)
		return
	}
	if err != nil { // the tasks encode individually but not as a batch
		b.deliverInTurn(ctx, slices.Collect(slices.Chunk(indexes, 1)), math.MaxInt64)
		return
	}
	o := b.invoke(ctx, req, indexes)
	if ctx.Err() != nil && o.kind == failed {
		o = outcome{kind: interrupted, reason: plugins.ErrInterrupted.Error(), node: o.node, lastLines: o.lastLines}
	}
	if half := len(indexes) / 2; o.tooLarge && half > 0 {
		b.deliver(ctx, indexes[:half])
		b.deliver(ctx, indexes[half:])
		return
	}
	o.shared = len(indexes) > 1
	finished := o.response != nil && o.response.failure.Finished()
	mayRepeat := b.rule.Retry.Attempts != 1 && !finished
	if o.shared && o.kind == permanent && mayRepeat {
		// There is no time limit, because held-back events would be redelivered as a batch and fail again.
		b.deliverInTurn(ctx, slices.Collect(slices.Chunk(indexes, 1)), math.MaxInt64)
		return
	}
	for _, i := range indexes {
		b.outcomes[i] = o
	}
	if o.kind == succeeded && b.rule.Partial {
		b.applyPartial(indexes, o)
	}
}

// keySet holds the keys whose later messages must wait. The empty key maps to false, because messages
// without a key never wait, but it still counts in the set's length.
type keySet map[string]bool

func (s keySet) add(key string) { s[key] = key != "" }

// holdBack holds back those of the given tasks that follow an unfinished one with the same
// key, and returns the rest.
func (b *batch) holdBack(indexes []int) (rest []int) {
	if len(indexes) == len(b.tasks) {
		return indexes
	}
	waiting := keySet{}
	for i, t := range b.tasks {
		_, given := slices.BinarySearch(indexes, i)
		switch key := t.GetMessage().GetKey(); {
		case given && waiting[key]:
			b.outcomes[i] = outcome{kind: heldBack}
		case given:
			rest = append(rest, i)
		case b.unfinished(i):
			waiting.add(key)
		}
	}
	return rest
}

// cannotEncode reports whether a task cannot be encoded. If so, it fails that task,
// which spares the rest of the batch.
func (b *batch) cannotEncode(i int) bool {
	_, err := b.request(i)
	if err != nil {
		b.outcomes[i] = encodeFailed(err)
	}
	return err != nil
}

func encodeFailed(err error) outcome {
	return outcome{kind: permanent, reason: fmt.Sprintf("encode the function's input: %v", err)}
}

// admit fetches a message's payload and reports whether to deliver it.
func (b *batch) admit(ctx context.Context, t *events.Task) (outcome, bool) {
	if o, over := revokedOutcome(t.Revoked); over {
		return o, false
	}
	m := t.GetMessage()
	retry := b.retryOf(m)
	refuse := func(condition format.Condition, reason string) (outcome, bool) {
		if last := t.GetLastReason(); last != "" {
			reason += "; last error: " + last
		}
		return outcome{kind: refused, condition: condition, reason: reason}, false
	}
	switch attempt := attemptOf(t.Delivery); {
	case t.GetLost() > 0 && retry.Attempts == 1:
		return refuse(format.RetriesExhausted, "it may have run on a node that was lost, and has only one attempt")
	case t.GetLost() >= MaxLosses:
		return refuse(format.RetriesExhausted, fmt.Sprintf("its node was lost %d times, so it may be what crashes them", t.GetLost()))
	case !retry.allows(attempt-1, t.GetCrashes()):
		return refuse(format.RetriesExhausted, fmt.Sprintf("it was tried %d times", attempt-1))
	case b.kind == events.KindAsync && retry.MaxAge > 0 && b.age(t.Delivery) > retry.MaxAge:
		return refuse(format.EventAgeExceeded, fmt.Sprintf("it is older than %v", retry.MaxAge))
	case b.kind != events.KindSend && depthOf(m) > plugins.MaxDepth:
		return tooDeep(), false
	}
	if err := b.load(ctx, t); err != nil {
		return loadFailed(t, err), false
	}
	if b.rule.Filter != nil {
		selected, err := b.rule.Filter(m)
		if err != nil {
			return outcome{kind: permanent, reason: err.Error()}, false
		}
		if !selected && !matched(t.Delivery) {
			return outcome{kind: succeeded, filtered: true}, false
		}
	}
	if b.rule.Check != nil {
		// Validation is brief, but may need more memory than the share for events ever has, so charge the app's share.
		ctx, hold := b.d.cfg.Budget.Hold(ctx, budget.Share{Kind: budget.App, Name: b.rule.App})
		defer hold.Release()
		invalid, err := b.rule.Check(ctx, m)
		if err != nil {
			return outcome{kind: notStarted, reason: err.Error()}, false
		}
		if invalid != nil {
			return outcome{kind: permanent, reason: invalid.Error()}, false
		}
	}
	return outcome{}, true
}

// matched reports whether an event has passed its trigger's filter before. The filter may have changed
// since. A subscription applies it too, but cannot see a payload in the blob store.
func matched(d *eventspb.Delivery) bool {
	passedSubscription := d.GetPosition() != 0 && d.GetMessage().GetBlob() == ""
	failedBefore := d.GetFailedOn() != ""
	return passedSubscription || failedBefore
}

// age returns how much of its MaxAge a message has used: the time since an asynchronous call was due,
// or since an event's first delivery.
func (b *batch) age(d *eventspb.Delivery) time.Duration {
	if b.kind != events.KindAsync && d.GetLease().GetAttempt() <= 1 && d.GetLastReason() == "" {
		return 0
	}
	age := d.GetAgeMs()
	if b.retryOf(d.GetMessage()).FreeWaits {
		age = max(0, age-d.GetWaitedMs())
	}
	if b.kind == events.KindAsync {
		delay, _ := strconv.ParseInt(d.GetMessage().GetAttributes()[attrDelay], 10, 64) // most calls have none
		age = max(0, age-delay)
	}
	return time.Duration(age) * time.Millisecond
}

// request builds the call for the given tasks. It uses the first message's ID as the
// request ID, so retries are recognizable.
func (b *batch) request(indexes ...int) (*plugins.Call, error) {
	deliveries := make([]*eventspb.Delivery, len(indexes))
	for i, at := range indexes {
		deliveries[i] = b.tasks[at].Delivery
	}
	req := b.callOf(deliveries[0])
	if b.rule.Job {
		req.RequestID = CallID(b.queue, req.RequestID)
	}
	if m := deliveries[0].GetMessage(); b.rule.Durable && req.Execution == "" {
		req.Execution = ExecutionName(b.queue+"/"+m.GetId(), m.GetBody()) // senders may repeat IDs
	}
	var fence uint64
	for _, t := range b.tasks { // a part of a failed batch must not get a lower token than the whole had
		fence = max(fence, t.GetLease().GetFence())
	}
	for _, d := range deliveries {
		req.Event.Exclusive = req.Event.Exclusive || d.GetLease().GetExclusive()
		req.Depth = max(req.Depth, depthOf(d.GetMessage()))
		req.Event.Earlier = max(req.Event.Earlier, d.GetLease().GetAttempt()-1)
	}
	p, err := b.payload(deliveries)
	if err != nil {
		return nil, err
	}
	req.Body = p.Body
	req.Input = b.input
	req.ContentType = p.ContentType
	req.Supply(p.Supplied)
	for name, value := range p.Asserted {
		req.Assert(name, value)
	}
	if fence != 0 {
		req.Assert(asserted.FencingToken, strconv.FormatUint(fence, 10))
	}
	return req, nil
}

// Backoff and timeout for a busy function. The leases are renewed while waiting, which
// is cheaper than releasing and redelivering the messages.
const (
	minBusyBackoff = 50 * time.Millisecond
	maxBusyBackoff = 5 * time.Second
	busyTimeout    = 30 * time.Second
)

// A call that is killed for its node's memory is repeated up to pressureRetries times without
// using up an attempt. The backoff gives the node time to evict instances.
const (
	pressureRetries                        = 3
	minPressureBackoff, maxPressureBackoff = 500 * time.Millisecond, 4 * time.Second
)

// invoke notifies the receiver or calls the function. It retries a busy function for up
// to busyTimeout, but releases a job, because another node may have room for it, and a batch that may not stay.
func (b *batch) invoke(ctx context.Context, req *plugins.Call, indexes []int) outcome {
	batchCtx, cancel := b.batchContext(ctx, indexes)
	defer cancel()
	if b.rule.Receiver != "" {
		e := notify.EventOf(b.tasks[indexes[0]].GetMessage())
		e.ContentType = req.ContentType
		e.Body = req.Body
		return b.d.notify(batchCtx, b.rule.App, b.rule.Receiver, e)
	}
	if b.rule.Job {
		defer b.d.trackJob(req)()
	}
	attempts := b.retryOf(b.tasks[indexes[0]].GetMessage()).Attempts
	hold := Retry{MinBackoff: minBusyBackoff, MaxBackoff: maxBusyBackoff}
	pressure := Retry{MinBackoff: minPressureBackoff, MaxBackoff: maxPressureBackoff}
	avoid := b.tasks[indexes[0]].GetFailedOn()
	to := b.tasks[indexes[0]].GetMessage().GetOutput()
	var kills, losses uint32
	for start, n := time.Now(), uint32(1); ; n++ {
		claim := claim{stay: b.stay, lease: b.tasks[0].GetLease(), offerAt: b.offerAt}
		o := b.d.paced(batchCtx, b.queue, claim, func(leaveTurn func()) outcome {
			b.leaveTurn = leaveTurn
			return b.invokeOnce(batchCtx, req, avoid, to)
		})
		if o.kind != notStarted && o.kind != heldBack {
			b.stay = stayUntilTurn // the rest of a batch that has failed would only fail together again
		}
		if o.failedWith(plugins.TypeCrowded) && attempts > 1 {
			return outcome{kind: heldBack, reason: o.reason} // fewer run at once from now on, so this cannot go on forever
		}
		if o.kind == nodeLost && (!b.leased || attempts == 1) { // an engine would count a redelivery as an attempt
			losses++
			if attempts > 1 && losses < MaxLosses {
				avoid = o.node
				continue
			}
			o.kind = failed
		}
		if o.failedWith(plugins.TypeMemoryPressure) && attempts > 1 && kills < pressureRetries {
			kills++
			if !b.d.sleep(batchCtx, pressure.delay(kills)) {
				return outcome{kind: notStarted, reason: o.reason, node: o.node}
			}
			avoid = o.node
			start = time.Now()
			continue
		}
		mayWait := !b.rule.Job && !o.elsewhere && b.stay != stayNever && time.Since(start) <= busyTimeout
		if !o.busy() || !mayWait {
			return o
		}
		done := b.d.pacers.countBusy(b.queue)
		slept := b.d.sleep(batchCtx, hold.delay(n))
		done()
		if !slept {
			return o
		}
	}
}

// sleep waits for the delay. It returns false if ctx is done or the node starts
// draining first.
func (d *Dispatcher) sleep(ctx context.Context, delay time.Duration) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(d.draining, cancel)()
	return backoff.Sleep(ctx, delay)
}

// invokeOnce makes one call and copies the parts of the response that are needed later. to is the call's output, or nil.
func (b *batch) invokeOnce(ctx context.Context, req *plugins.Call, avoid string, to *eventspb.ObjectName) outcome {
	b.d.calls.Add(1)
	defer b.d.calls.Add(-1)
	start := time.Now()
	req.Event.Extra = b.began > 0
	resp, node, err := b.d.cfg.Invoker.Deliver(ctx, req, avoid)
	defer resp.Release()
	o := classify(resp, err)
	if o.kind != notStarted && o.kind != heldBack && !o.tooLarge {
		b.began++
	}
	_, notUp := errors.AsType[*plugins.StartError](err)
	if notUp || o.elsewhere || o.kind == failed || o.kind == interrupted || o.kind == nodeLost {
		o.node = node
	}
	if req.Input != nil && !notUp && errors.Is(err, blob.ErrLost) { // a start fails for lost code instead
		o = outcome{kind: permanent, reason: events.ReasonLost}
	}
	o.lastLines = keepLines(req, resp)
	if errors.Is(err, plugins.ErrTimeout) {
		o.ran = time.Since(start)
	}
	if err != nil {
		return o
	}
	answered := time.Now()
	o.response = &response{
		requestID: req.RequestID, version: resp.Version, status: int(resp.Status), contentType: resp.ContentType,
		failure: resp.FunctionError, node: resp.Node, execution: resp.Execution != "", name: resultName(resp),
	}
	if o.response.name != "" || resp.ContentType == frame.TypeFiles {
		to = nil // the caller has authorized only one key, so it must store these names itself
	}
	err = b.readResponse(resp, o.response, o.kind == succeeded, to)
	o.response.took = time.Since(start)
	if o.kind == succeeded {
		o.ran = max(resp.Ran(), time.Microsecond)
		o.cpu = resp.Usage.CPU
		if resp.Stream != nil {
			o.ran += time.Since(answered)
		}
	}
	switch {
	case errors.Is(err, plugins.ErrInterrupted), errors.Is(err, plugins.ErrLinkBroken):
		o = classify(nil, err)
		o.node = node
	case err != nil && o.kind == succeeded:
		o = outcome{kind: failed, reason: err.Error(), node: node}
		failure, raised := errors.AsType[*plugins.FunctionError](err)
		if raised {
			o = classifyFailure(failure)
			o.node = node
			o.response = &response{version: resp.Version, failure: failure, node: node, took: time.Since(start)}
		}
		if _, unusable := errors.AsType[*unusableError](err); unusable {
			o.kind = permanent
		}
	}
	return o
}

// needsResponse reports whether the response body will be used.
func (b *batch) needsResponse() bool {
	hasDestination := b.rule.OnSuccess != nil || b.rule.OnFailure != nil
	return b.rule.Partial || hasDestination || b.rule.ResultRetention > 0
}

// batchContext returns a context that is cancelled once all the given tasks are
// revoked, or once an exclusive lease is lost.
func (b *batch) batchContext(ctx context.Context, indexes []int) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var left atomic.Int64
	// The tasks of a partition share one context.
	indexes = slices.CompactFunc(slices.Clone(indexes), func(x, y int) bool { return b.tasks[x].Revoked == b.tasks[y].Revoked })
	left.Store(int64(len(indexes)))
	stops := make([]func() bool, 0, len(indexes))
	for _, i := range indexes {
		t := b.tasks[i]
		revoked := func() {
			o, _ := revokedOutcome(t.Revoked)
			remaining := left.Add(-1)
			lostExclusive := o.kind == leaseLost && t.GetLease().GetExclusive()
			if remaining == 0 || lostExclusive {
				cancel(b.stopCause(ctx, t))
			}
		}
		switch {
		case t.Revoked == nil:
		case t.Revoked.Err() != nil:
			revoked() // before the call can start
		default:
			stops = append(stops, context.AfterFunc(t.Revoked, revoked))
		}
	}
	return ctx, func() {
		for _, stop := range stops {
			stop()
		}
		cancel(nil)
	}
}

// applyPartial fails the messages listed in a partial batch response, and holds back
// later ones with the same key. If the list is malformed, it fails all of them,
// because a message acknowledged by mistake is lost.
func (b *batch) applyPartial(indexes []int, o outcome) {
	if !bytes.Contains(o.response.body, []byte("batchItemFailures")) {
		return
	}
	ids := make([]string, len(indexes))
	for i, at := range indexes {
		ids[i] = b.tasks[at].GetMessage().GetId()
		if b.rule.Identify != nil {
			ids[i] = b.rule.Identify(b.tasks[at].Delivery)
		}
	}
	named, err := format.ParseFailures(o.response.body, ids)
	bad := outcome{kind: failed, reason: "the function listed it in batchItemFailures", response: o.response, node: o.response.node}
	if err != nil {
		named = ids
		bad.reason = err.Error()
	}
	delays := format.ParseRetryDelays(o.response.body)
	waiting := keySet{}
	for i, at := range indexes {
		key := b.tasks[at].GetMessage().GetKey()
		// Kinesis and DynamoDB handlers stop at their first failure and list only that.
		handlerStopped := b.rule.Identify != nil && len(waiting) > 0
		switch {
		case err == nil && (waiting[key] || handlerStopped):
			b.outcomes[at] = outcome{kind: heldBack}
		case slices.Contains(named, ids[i]):
			bad.after, bad.exactly = delays[ids[i]]
			b.outcomes[at] = bad
			waiting.add(key)
		}
	}
}
