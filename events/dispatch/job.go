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
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/plugins"
)

// job is one batch of a queue while this node works on it.
type job struct {
	d     *Dispatcher
	queue string
	kind  events.Kind
	rule  *Rule
	tasks []*events.Task
	// outcomes are those of the tasks, by index.
	outcomes []outcome
}

// all gives every task that has none the same outcome.
func (j *job) all(o outcome) {
	for i := range j.outcomes {
		j.outcomes[i] = o
	}
}

// run finds out what becomes of each task: it refuses those that the function must not
// see, and invokes it with the others.
func (j *job) run(ctx context.Context) {
	var given []int // the tasks that the function gets
	for i, t := range j.tasks {
		if o, ok := j.admit(ctx, t); ok {
			given = append(given, i)
		} else {
			j.outcomes[i] = o
		}
	}
	if len(given) == 0 {
		return
	}
	j.give(ctx, given)
	for _, i := range given { // what was cancelled or lost meanwhile overrules the rest
		if e, over := ended(j.tasks[i].Revoked); over && (e.kind == leaseLost || j.outcomes[i].kind != succeeded) {
			j.outcomes[i] = e
		}
	}
}

// give invokes the function with some of the tasks, and with half of them at a time if they
// are too much for one call.
func (j *job) give(ctx context.Context, given []int) {
	req, err := j.request(given...)
	if err != nil {
		given = slices.DeleteFunc(slices.Clone(given), j.cannotEncode)
		if len(given) == 0 {
			return
		}
		req, err = j.request(given...)
	}
	if err != nil { // each is fit alone, but not together
		for _, i := range given {
			j.outcomes[i] = noInput(err)
		}
		return
	}
	o := j.invoke(ctx, req, given)
	if half := len(given) / 2; o.large && half > 0 {
		j.give(ctx, given[:half])
		j.give(ctx, given[half:])
		return
	}
	for _, i := range given {
		j.outcomes[i] = o
	}
	if o.kind == succeeded && j.rule.Partial {
		j.part(given, o)
	}
}

// cannotEncode gives up a task that no input can be made of, so that it does not take the rest of
// its batch along.
func (j *job) cannotEncode(i int) bool {
	_, err := j.request(i)
	if err != nil {
		j.outcomes[i] = noInput(err)
	}
	return err != nil
}

func noInput(err error) outcome {
	return outcome{kind: permanent, reason: fmt.Sprintf("make the function's input: %v", err)}
}

// admit fetches a message's content and reports whether the function may see it.
func (j *job) admit(ctx context.Context, t *events.Task) (outcome, bool) {
	if o, over := ended(t.Revoked); over {
		return o, false
	}
	m, attempt := t.GetMessage(), t.GetLease().GetAttempt()
	age := j.d.cfg.Clock.Now().Sub(time.UnixMilli(m.GetTimeUnixMs()))
	switch {
	case int(attempt) > j.rule.Retry.Attempts:
		reason := fmt.Sprintf("it was tried %d times", attempt-1)
		if last := t.GetLastReason(); last != "" {
			reason += ", the last time: " + last
		}
		return outcome{kind: refused, condition: format.RetriesExhausted, reason: reason}, false
	case j.rule.Retry.MaxAge > 0 && age > j.rule.Retry.MaxAge && (j.kind != events.KindQueue || attempt > 1 || t.GetLastReason() != ""):
		reason := fmt.Sprintf("it is older than %v", j.rule.Retry.MaxAge)
		if last := t.GetLastReason(); last != "" {
			reason += ", and failed before: " + last
		}
		return outcome{kind: refused, condition: format.EventAgeExceeded, reason: reason}, false
	case j.kind != events.KindSend && depthOf(m) > plugins.MaxDepth:
		return tooDeep(), false
	}
	if err := j.d.fetch(ctx, m); err != nil {
		return outcome{kind: notStarted, reason: err.Error()}, false
	}
	if j.rule.Wants != nil && !j.rule.Wants(m) {
		return outcome{kind: succeeded, unwanted: true}, false
	}
	if j.rule.Check != nil {
		if err := j.rule.Check(m); err != nil {
			return outcome{kind: permanent, reason: err.Error()}, false
		}
	}
	return outcome{}, true
}

// fetch loads a content that lies in the blob store into the message.
func (d *Dispatcher) fetch(ctx context.Context, m *eventspb.Message) error {
	if m.GetBlob() == "" || len(m.GetBody()) > 0 {
		return nil
	}
	r, err := d.cfg.Blobs.Open(ctx, m.GetBlob())
	if err != nil {
		return fmt.Errorf("fetch the event's content: %w", err)
	}
	defer func() { _ = r.Close() }()
	body, err := io.ReadAll(io.LimitReader(r, d.cfg.BodyMax))
	if err != nil {
		return fmt.Errorf("read the event's content: %w", err)
	}
	m.Body = body
	return nil
}

// request makes the invocation of some of the tasks. It runs under the id of the first
// message, so that a repetition is known by it.
func (j *job) request(given ...int) (*plugins.Call, error) {
	batch := make([]*eventspb.Delivery, len(given))
	for i, at := range given {
		batch[i] = j.tasks[at].Delivery
	}
	req := callOf(j.rule, batch[0].GetMessage())
	req.Queue = j.queue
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

// The bounds of the waiting for a function that is busy. The claims are renewed
// meanwhile, which is cheaper than handing the messages back and forth.
const (
	holdLeast = 50 * time.Millisecond
	holdMost  = 5 * time.Second
	holdLimit = 30 * time.Second
)

// invoke runs the function, waiting for a while if it is busy.
func (j *job) invoke(ctx context.Context, req *plugins.Call, given []int) outcome {
	wanted, cancel := j.wanted(ctx, given)
	defer cancel()
	hold := Retry{Least: holdLeast, Most: holdMost}
	for start, n := time.Now(), uint32(1); ; n++ {
		o := j.once(wanted, req)
		if o.kind != notStarted || o.after == 0 || time.Since(start) > holdLimit {
			if ctx.Err() != nil && o.kind == failed {
				return outcome{kind: interrupted, reason: "its node stopped while it ran"}
			}
			return o
		}
		if !j.d.hold(wanted, hold.pause(n)) {
			return o
		}
	}
}

// hold waits, unless ctx ends or this node hands its work back before.
func (d *Dispatcher) hold(ctx context.Context, pause time.Duration) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(d.draining, cancel)()
	return backoff.Sleep(ctx, pause)
}

// once invokes the function once and keeps of the answer what is needed later.
func (j *job) once(ctx context.Context, req *plugins.Call) outcome {
	start := time.Now()
	resp, err := j.d.cfg.Invoker.Invoke(ctx, req)
	defer resp.Release()
	o := judge(resp, err)
	if err != nil {
		return o
	}
	o.answer = &answer{
		version: resp.Version, status: int(resp.Status), contentType: resp.ContentType,
		failure: resp.FunctionError, node: resp.Node, took: time.Since(start),
	}
	body, err := resp.ReadAll(j.d.cfg.BodyMax)
	switch {
	case err != nil && o.kind == succeeded:
		return outcome{kind: failed, reason: err.Error()}
	case err == nil && j.wantsAnswer():
		o.answer.body = bytes.Clone(body)
	}
	return o
}

// wantsAnswer tells whether anybody will look at what the function answered.
func (j *job) wantsAnswer() bool {
	if j.rule.Partial || j.rule.OnSuccess != nil || j.rule.OnFailure != nil || j.rule.KeepResult > 0 {
		return true
	}
	for _, t := range j.tasks {
		if t.GetMessage().GetAttributes()[attrCallback] != "" {
			return true
		}
	}
	return false
}

// wanted ends when nobody needs the work on any of the given tasks any more.
func (j *job) wanted(ctx context.Context, given []int) (context.Context, func()) {
	ctx, cancel := context.WithCancel(ctx)
	var left atomic.Int64
	left.Store(int64(len(given)))
	stops := make([]func() bool, 0, len(given))
	for _, i := range given {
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

// part reads which messages of the batch failed, if the answer speaks of that. When it
// makes no sense all of them did: a message that is given up by mistake is lost.
func (j *job) part(given []int, o outcome) {
	if !bytes.Contains(o.answer.body, []byte("batchItemFailures")) {
		return
	}
	ids := make([]string, len(given))
	for i, at := range given {
		ids[i] = j.tasks[at].GetMessage().GetId()
		if j.rule.Identify != nil {
			ids[i] = j.rule.Identify(j.tasks[at].Delivery)
		}
	}
	named, err := format.ParseFailures(o.answer.body, ids)
	bad := outcome{kind: failed, reason: "the function named it among the failed messages of its batch", answer: o.answer}
	if err != nil {
		named, bad.reason = ids, err.Error()
	}
	for i, at := range given {
		if slices.Contains(named, ids[i]) {
			j.outcomes[at] = bad
		}
	}
}
