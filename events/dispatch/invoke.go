package dispatch

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/notify"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// This file makes one call for some of a batch's messages.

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
		req.Postponements = max(req.Postponements, d.GetPostponements())
		req.LastAttempt = req.LastAttempt || b.retryOf(d.GetMessage()).IsLast(d)
		if d.GetMessage().GetGroup() != req.Group { // the work of several groups is that of none
			req.Group = ""
		}
	}
	req.Event.Lapsed = b.tasks[indexes[0]].Lapsed // the others were leased and renewed with it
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

// A call that is killed for its node's memory is repeated up to pressureRetries times without
// using up an attempt. The backoff gives the node time to evict instances.
const (
	pressureRetries                        = 3
	minPressureBackoff, maxPressureBackoff = 500 * time.Millisecond, 4 * time.Second
)

// invoke notifies the receiver or calls the function. It repeats a call that has lost its node or was killed for a node's memory.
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
	pressure := Retry{MinBackoff: minPressureBackoff, MaxBackoff: maxPressureBackoff}
	avoid := b.tasks[indexes[0]].GetFailedOn()
	to := b.tasks[indexes[0]].GetMessage().GetOutput()
	var kills, losses uint32
	for {
		o := b.inWindow(batchCtx, func() outcome {
			return b.d.inPlace(batchCtx, b.holding, b.claim(req), func(place plugins.Place, leave func()) outcome {
				b.leavePlace = leave
				req.Event.Place = place
				return b.invokeOnce(batchCtx, req, avoid, to)
			})
		})
		if !o.wentBack() {
			b.patience = longWait // the rest of a batch that has failed would only fail together again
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
		mayRepeat := attempts > 1 && kills < pressureRetries
		if !o.failedWith(plugins.TypeMemoryPressure) || !mayRepeat {
			return o
		}
		kills++
		if !b.d.sleep(batchCtx, pressure.delay(kills)) {
			return outcome{kind: notStarted, reason: o.reason, node: o.node}
		}
		avoid = o.node
	}
}

// claim says how a call of the batch waits for its place. A job does not wait for a busy function, because another node may have room for it.
func (b *batch) claim(req *plugins.Call) claim {
	c := claim{call: req, patience: b.patience, waitsIfBusy: !b.rule.Job && b.patience != noWait}
	if b.patience == untilWanted {
		c.handover = &handover{lease: b.tasks[0].GetLease(), from: b.offerAt}
	}
	return c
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
	if lapsed := req.Event.Lapsed; lapsed != nil && lapsed() {
		return outcome{kind: heldBack}
	}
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
