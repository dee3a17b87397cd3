package dispatch

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/events/notify"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/plugins"
)

// job is a batch that this node is processing.
type job struct {
	d     *Dispatcher
	queue string
	kind  events.Kind
	rule  *Rule
	tasks []*events.Task
	// outcomes is parallel to tasks.
	outcomes []outcome
}

// setAll gives every task the same outcome.
func (j *job) setAll(o outcome) {
	for i := range j.outcomes {
		j.outcomes[i] = o
	}
}

// run determines each task's outcome. It rejects ineligible messages and invokes the
// function with the rest.
func (j *job) run(ctx context.Context) {
	ctx, hold := j.d.cfg.Budget.Hold(ctx, budget.Share{Kind: budget.Event, Name: j.rule.App})
	defer hold.Release()
	indexes := make([]int, 0, len(j.tasks)) // of the tasks to deliver
	for i, t := range j.tasks {
		if o, ok := j.admit(ctx, t); ok {
			indexes = append(indexes, i)
		} else {
			j.outcomes[i] = o
		}
	}
	j.deliver(ctx, indexes)
	for _, i := range indexes { // a cancellation or lost lease overrides the outcome
		if e, over := revokedOutcome(j.tasks[i].Revoked); over && (e.kind == leaseLost || j.outcomes[i].kind != succeeded) {
			j.outcomes[i] = e
		}
	}
}

// deliver invokes the function with the given tasks, halving the batch if it is too
// large for one call.
func (j *job) deliver(ctx context.Context, indexes []int) {
	if indexes = j.holdBack(indexes); len(indexes) == 0 {
		return
	}
	req, err := j.request(indexes...)
	if err != nil {
		indexes = slices.DeleteFunc(slices.Clone(indexes), j.cannotEncode)
		if len(indexes) == 0 {
			return
		}
		req, err = j.request(indexes...)
	}
	if err != nil { // the tasks encode individually but not as a batch
		for _, i := range indexes {
			j.outcomes[i] = encodeFailed(err)
		}
		return
	}
	o := j.invoke(ctx, req, indexes)
	if half := len(indexes) / 2; o.tooLarge && half > 0 {
		j.deliver(ctx, indexes[:half])
		j.deliver(ctx, indexes[half:])
		return
	}
	for _, i := range indexes {
		j.outcomes[i] = o
	}
	if o.kind == succeeded && j.rule.Partial {
		j.applyPartial(indexes, o)
	}
}

// keySet holds the keys whose later messages must wait. It never holds the empty key.
type keySet map[string]bool

func (s keySet) add(key string) { s[key] = key != "" }

// holdBack holds back those of the given tasks that follow an unfinished one with the same
// key, and returns the rest.
func (j *job) holdBack(indexes []int) (rest []int) {
	if len(indexes) == len(j.tasks) {
		return indexes
	}
	waiting := keySet{}
	for i, t := range j.tasks {
		_, given := slices.BinarySearch(indexes, i)
		switch key := t.GetMessage().GetKey(); {
		case given && waiting[key]:
			j.outcomes[i] = outcome{kind: heldBack}
		case given:
			rest = append(rest, i)
		case slices.Contains([]kind{failed, notStarted, interrupted, leaseLost, heldBack}, j.outcomes[i].kind):
			waiting.add(key)
		}
	}
	return rest
}

// cannotEncode reports whether a task cannot be encoded. If so, it fails that task,
// which spares the rest of the batch.
func (j *job) cannotEncode(i int) bool {
	_, err := j.request(i)
	if err != nil {
		j.outcomes[i] = encodeFailed(err)
	}
	return err != nil
}

func encodeFailed(err error) outcome {
	return outcome{kind: permanent, reason: fmt.Sprintf("encode the function's input: %v", err)}
}

// admit fetches a message's payload and reports whether to deliver it.
func (j *job) admit(ctx context.Context, t *events.Task) (outcome, bool) {
	if o, over := revokedOutcome(t.Revoked); over {
		return o, false
	}
	m, attempt := t.GetMessage(), t.GetLease().GetAttempt()
	switch {
	case int(attempt) > j.rule.Retry.Attempts:
		reason := fmt.Sprintf("it was tried %d times", attempt-1)
		if last := t.GetLastReason(); last != "" {
			reason += "; last error: " + last
		}
		return outcome{kind: refused, condition: format.RetriesExhausted, reason: reason}, false
	case j.rule.Retry.MaxAge > 0 && ageOf(t.Delivery) > j.rule.Retry.MaxAge && (j.kind != events.KindQueue || attempt > 1 || t.GetLastReason() != ""):
		reason := fmt.Sprintf("it is older than %v", j.rule.Retry.MaxAge)
		if last := t.GetLastReason(); last != "" {
			reason += "; last error: " + last
		}
		return outcome{kind: refused, condition: format.EventAgeExceeded, reason: reason}, false
	case j.kind != events.KindSend && depthOf(m) > plugins.MaxDepth:
		return tooDeep(), false
	}
	if err := j.d.fetch(ctx, m); err != nil {
		return outcome{kind: notStarted, reason: err.Error()}, false
	}
	if j.rule.Filter != nil && !j.rule.Filter(m) {
		return outcome{kind: succeeded, filtered: true}, false
	}
	if j.rule.Check != nil {
		if err := j.rule.Check(m); err != nil {
			return outcome{kind: permanent, reason: err.Error()}, false
		}
	}
	return outcome{}, true
}

func ageOf(d *eventspb.Delivery) time.Duration { return time.Duration(d.GetAgeMs()) * time.Millisecond }

// fetch loads a message's payload from the blob store, if it is stored there.
func (d *Dispatcher) fetch(ctx context.Context, m *eventspb.Message) error {
	if m.GetBlob() == "" || len(m.GetBody()) > 0 {
		return nil
	}
	if err := budget.From(ctx).Take(2 * m.GetBlobBytes()); err != nil { // the call holds an encoded copy
		return err
	}
	r, err := d.cfg.Blobs.Open(ctx, m.GetBlob())
	if err != nil {
		return fmt.Errorf("fetch event payload: %w", err)
	}
	defer func() { _ = r.Close() }()
	body, err := io.ReadAll(io.LimitReader(r, d.cfg.MaxBody))
	if err != nil {
		return fmt.Errorf("read event payload: %w", err)
	}
	m.Body = body
	return nil
}

// request builds the call for the given tasks. It uses the first message's ID as the
// request ID, so retries are recognizable.
func (j *job) request(indexes ...int) (*plugins.Call, error) {
	batch := make([]*eventspb.Delivery, len(indexes))
	for i, at := range indexes {
		batch[i] = j.tasks[at].Delivery
	}
	req := callOf(j.rule, batch[0].GetMessage())
	req.Queue, req.Exclusive = j.queue, batch[0].GetLease().GetExclusive()
	if j.rule.Job {
		req.RequestID = CallID(j.queue, req.RequestID)
	}
	for _, b := range batch {
		req.Depth = max(req.Depth, depthOf(b.GetMessage()))
		req.Earlier = max(req.Earlier, b.GetLease().GetAttempt()-1)
	}
	if j.rule.Payload == nil {
		return req, nil
	}
	p, err := j.rule.Payload(j.queue, batch)
	if err != nil {
		return nil, err
	}
	req.Body, req.ContentType = p.Body, p.ContentType
	req.SetAttributes(p.Attributes)
	return req, nil
}

// Backoff and timeout for a busy function. The leases are renewed while waiting, which
// is cheaper than releasing and redelivering the messages.
const (
	minBusyBackoff = 50 * time.Millisecond
	maxBusyBackoff = 5 * time.Second
	busyTimeout    = 30 * time.Second
)

// invoke notifies the receiver or calls the function. It retries a busy function for up
// to busyTimeout, but releases a job, because another node may have room for it.
func (j *job) invoke(ctx context.Context, req *plugins.Call, indexes []int) outcome {
	batchCtx, cancel := j.batchContext(ctx, indexes)
	defer cancel()
	if j.rule.Receiver != "" {
		e := notify.EventOf(j.tasks[indexes[0]].GetMessage())
		e.ContentType, e.Body = req.ContentType, req.Body
		return j.d.notify(batchCtx, j.rule.App, j.rule.Receiver, e)
	}
	if j.rule.Job {
		defer j.d.trackJob(req)()
	}
	hold := Retry{MinBackoff: minBusyBackoff, MaxBackoff: maxBusyBackoff}
	for start, n := time.Now(), uint32(1); ; n++ {
		o := j.invokeOnce(batchCtx, req)
		if o.kind != notStarted || o.after == 0 || j.rule.Job || time.Since(start) > busyTimeout {
			if ctx.Err() != nil && o.kind == failed {
				return outcome{kind: interrupted, reason: "its node stopped while it ran"}
			}
			return o
		}
		if !j.d.sleep(batchCtx, hold.delay(n)) {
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

// invokeOnce makes one call and copies the parts of the response that are needed later.
func (j *job) invokeOnce(ctx context.Context, req *plugins.Call) outcome {
	start := time.Now()
	resp, err := j.d.cfg.Invoker.Invoke(ctx, req)
	defer resp.Release()
	o := classify(resp, err)
	if err != nil {
		return o
	}
	o.response = &response{
		version: resp.Version, status: int(resp.Status), contentType: resp.ContentType,
		failure: resp.FunctionError, node: resp.Node, took: time.Since(start),
	}
	body, err := resp.ReadAll(j.d.cfg.MaxBody)
	switch {
	case err != nil && o.kind == succeeded:
		return outcome{kind: failed, reason: err.Error()}
	case err == nil && j.needsResponse():
		o.response.body = bytes.Clone(body)
	}
	return o
}

// needsResponse reports whether the response body will be used.
func (j *job) needsResponse() bool {
	if j.rule.Partial || j.rule.OnSuccess != nil || j.rule.OnFailure != nil || j.rule.ResultRetention > 0 {
		return true
	}
	for _, t := range j.tasks {
		if t.GetMessage().GetAttributes()[attrCallback] != "" {
			return true
		}
	}
	return false
}

// batchContext returns a context that is cancelled once all the given tasks are
// revoked.
func (j *job) batchContext(ctx context.Context, indexes []int) (context.Context, func()) {
	ctx, cancel := context.WithCancel(ctx)
	var left atomic.Int64
	// The tasks of a partition share one context.
	indexes = slices.CompactFunc(slices.Clone(indexes), func(a, b int) bool { return j.tasks[a].Revoked == j.tasks[b].Revoked })
	left.Store(int64(len(indexes)))
	stops := make([]func() bool, 0, len(indexes))
	for _, i := range indexes {
		if v := j.tasks[i].Revoked; v != nil {
			stops = append(stops, context.AfterFunc(v, func() {
				if left.Add(-1) == 0 {
					cancel()
				}
			}))
		}
	}
	return ctx, func() {
		for _, stop := range stops {
			stop()
		}
		cancel()
	}
}

// applyPartial fails the messages listed in a partial batch response, and holds back
// later ones with the same key. If the list is malformed, it fails all of them,
// because a message acknowledged by mistake is lost.
func (j *job) applyPartial(indexes []int, o outcome) {
	if !bytes.Contains(o.response.body, []byte("batchItemFailures")) {
		return
	}
	ids := make([]string, len(indexes))
	for i, at := range indexes {
		ids[i] = j.tasks[at].GetMessage().GetId()
		if j.rule.Identify != nil {
			ids[i] = j.rule.Identify(j.tasks[at].Delivery)
		}
	}
	named, err := format.ParseFailures(o.response.body, ids)
	bad := outcome{kind: failed, reason: "the function listed it in batchItemFailures", response: o.response}
	if err != nil {
		named, bad.reason = ids, err.Error()
	}
	waiting := keySet{}
	for i, at := range indexes {
		switch key := j.tasks[at].GetMessage().GetKey(); {
		// Kinesis and DynamoDB handlers stop at their first failure and list only that.
		case err == nil && (waiting[key] || j.rule.Identify != nil && len(waiting) > 0):
			j.outcomes[at] = outcome{kind: heldBack}
		case slices.Contains(named, ids[i]):
			j.outcomes[at] = bad
			waiting.add(key)
		}
	}
}
