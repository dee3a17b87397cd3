package dispatch

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/plugins"
)

// settlement is a lease's verdict plus the writes that commit with it.
type settlement struct {
	settle  *eventspb.Settle
	appends []*eventspb.Append
	puts    []*eventspb.Put
	// conditions guard the puts.
	conditions []*eventspb.Condition
	// moved is the element of appends that takes the event to the rule's DeadLetter, or nil.
	moved *eventspb.Append
	// cause is set if puts has the call's output, for whose event it is.
	cause map[string]string
	// key is the message's ordering key.
	key string
	// revoked is the task's Revoked context.
	revoked context.Context
}

// settlements returns a settlement for each task whose lease is still valid.
func (b *batch) settlements(ctx context.Context) []settlement {
	all := make([]settlement, 0, len(b.tasks))
	waiting := keySet{}
	for i, t := range b.tasks {
		o := &b.outcomes[i]
		key := t.GetMessage().GetKey()
		if o.kind == leaseLost {
			b.d.metrics.lost.WithLabelValues(events.Plain(b.queue)).Inc()
			waiting.add(key)
			continue
		}
		if waiting[key] && o.kind == succeeded {
			*o = outcome{kind: heldBack} // it must run again after the earlier one
		}
		c := settlement{settle: b.verdict(t.Delivery, o), revoked: t.Revoked}
		if final(c.settle) && !o.filtered {
			if err := b.followUpWithRetry(ctx, &c, t, o); err != nil {
				// The follow-up writes cannot be stored, so retry the message and
				// record why.
				b.d.log.Warn().Err(err).Str("queue", b.queue).Str("invocation", t.GetMessage().GetId()).Msg("failed to store an event's result or destination record")
				c = settlement{revoked: t.Revoked, settle: &eventspb.Settle{
					Lease: t.GetLease(), Verdict: eventspb.Verdict_VERDICT_RETRY, Reason: err.Error(),
					DelayMs: b.rule.Retry.delay(attemptOf(t.Delivery)).Milliseconds(),
				}}
			}
		}
		if final(c.settle) && (c.moved != nil || b.runsOnce(t.GetMessage())) {
			c.settle.Verdict = eventspb.Verdict_VERDICT_DONE // the event is elsewhere, or its result records the failure
		}
		if c.settle.GetVerdict() == eventspb.Verdict_VERDICT_DONE {
			c.settle.Ending = o.ending()
		}
		if b.rule.Function != "" {
			c.settle.ExtraCalls = b.began - 1
		}
		c.key = key
		if !final(c.settle) {
			waiting.add(key)
		}
		all = append(all, c)
	}
	return all
}

func final(s *eventspb.Settle) bool {
	return s.GetVerdict() == eventspb.Verdict_VERDICT_DONE || s.GetVerdict() == eventspb.Verdict_VERDICT_DEAD
}

// maxReason limits the size of a stored failure reason.
const maxReason = 4 << 10

// storedReason returns the reason as a settlement can hold it. It may come from the function, so it can be huge or invalid UTF-8.
func (o *outcome) storedReason() string {
	return strings.ToValidUTF8(o.reason[:min(len(o.reason), maxReason)], "\uFFFD")
}

// ending returns how a message that is done has ended.
func (o *outcome) ending() eventspb.Ending {
	switch {
	case o.kind == cancelled:
		return eventspb.Ending_ENDING_CANCELLED
	case o.kind != succeeded, o.dropped:
		return eventspb.Ending_ENDING_FAILED
	}
	return eventspb.Ending_ENDING_SUCCEEDED
}

// verdict applies the queue's retry policy to an outcome.
func (b *batch) verdict(t *eventspb.Delivery, o *outcome) *eventspb.Settle {
	reason := o.storedReason()
	s := &eventspb.Settle{Lease: t.GetLease(), Reason: reason, FailedOn: o.node, Crashed: o.crashed()}
	if o.kind == succeeded || o.crashed() {
		s.RanUs = o.ran.Microseconds()
		s.CpuUs = o.cpu.Microseconds()
	}
	switch o.kind {
	case succeeded, cancelled:
		s.Verdict = eventspb.Verdict_VERDICT_DONE
		o.condition = format.Success
	case heldBack:
		s.Verdict = eventspb.Verdict_VERDICT_RELEASE
		s.FollowsAgain = o.followsAgain
	case interrupted:
		s.Verdict = eventspb.Verdict_VERDICT_RELEASE
		if b.retryOf(t.GetMessage()).Attempts == 1 {
			s.Verdict = eventspb.Verdict_VERDICT_DEAD
			o.condition = format.RetriesExhausted
		}
	case nodeLost:
		s.Verdict = eventspb.Verdict_VERDICT_RETRY
		s.Lost = true
	case notStarted:
		s.Verdict = eventspb.Verdict_VERDICT_RELEASE
		if b.d.draining.Err() == nil { // when draining, let another node take it immediately
			age := b.age(t)
			if t.GetLastReason() == "" { // its time in a backlog says nothing, and another node may do better
				age = 0
			}
			delay := ReleaseDelay(age)
			if o.absent {
				delay = min(delay, maxAbsentDelay)
			}
			s.DelayMs = max(o.after, delay).Milliseconds()
		}
	case failed:
		if b.mayRetry(t, o) {
			b.retryOf(t.GetMessage()).schedule(s, t, o, b.age(t))
			break
		}
		fallthrough
	default:
		s.Verdict = eventspb.Verdict_VERDICT_DEAD
		if o.condition == "" {
			o.condition = format.RetriesExhausted
		}
	}
	if b.expires(t, o, s) {
		s.Verdict = eventspb.Verdict_VERDICT_DEAD
		s.DelayMs = 0
		o.condition = format.EventAgeExceeded
		s.Reason = fmt.Sprintf("it has failed for its maxAge of %v; last error: %s", b.rule.Retry.MaxAge, reason)
		if o.exactly {
			s.Reason = fmt.Sprintf("it asked for a retry in %v, which is beyond its maxAge of %v; last error: %s", o.after, b.rule.Retry.MaxAge, reason)
		}
		if o.kind == notStarted {
			o.kind = refused
		}
	}
	if !final(s) {
		s.WaitedMs = b.retryOf(t.GetMessage()).freeWaitMs(t)
	}
	return s
}

// expires reports whether an event that has just failed would be too old at its next delivery. The age is
// checked only after a failure, so an event never expires in a backlog or behind a paused trigger.
func (b *batch) expires(t *eventspb.Delivery, o *outcome, s *eventspb.Settle) bool {
	failedAlone := o.kind == failed && !o.shared
	refusedAgain := o.kind == notStarted && o.after == 0 && t.GetLastReason() != ""
	retried := (failedAlone || refusedAgain) && !final(s)
	draining := b.d.draining.Err() != nil
	if !retried || draining || b.kind == events.KindAsync && !o.exactly {
		return false
	}
	maxAge := b.rule.Retry.MaxAge
	return maxAge > 0 && b.age(t)+time.Duration(s.GetDelayMs())*time.Millisecond > maxAge
}

// followUpAttempts limits the attempts to store follow-up data. Giving up runs the
// function again.
const followUpAttempts = 6

// followUpWithRetry calls followUp with retries.
func (b *batch) followUpWithRetry(ctx context.Context, c *settlement, t *events.Task, o *outcome) error {
	for n := uint32(1); ; n++ {
		next := *c
		err := b.followUp(ctx, &next, t.Delivery, o)
		if err == nil {
			*c = next
			return nil
		}
		if n == followUpAttempts || !backoff.Sleep(ctx, brokerBackoff(n)) {
			return err
		}
	}
}

// followUp adds the writes for a finished message: its result and its destination record.
func (b *batch) followUp(ctx context.Context, c *settlement, t *eventspb.Delivery, o *outcome) error {
	if o.next != nil {
		c.appends = append(c.appends, o.next)
	}
	if o.lastLines != nil && c.settle.GetVerdict() == eventspb.Verdict_VERDICT_DEAD {
		c.puts = append(c.puts, o.lastLines)
	}
	if err := b.moveDeadLetter(ctx, c, t); err != nil {
		return err
	}
	to := b.rule.OnFailure
	if o.kind == succeeded {
		to = b.rule.OnSuccess
	}
	if o.response != nil && o.response.execution {
		to = nil // see Report
	}
	if to == nil && b.rule.ResultRetention <= 0 {
		return nil // most events end here, without reading the clock
	}
	now := b.d.cfg.Clock.Now()
	if b.rule.ResultRetention > 0 {
		put, err := b.result(ctx, t, o, now)
		if err != nil {
			return err
		}
		c.puts = append(c.puts, put)
		if a := o.response; a != nil && a.stored != nil && a.stored.output != nil {
			c.puts = append(c.puts, a.stored.output)
			c.conditions = append(c.conditions, bucket.StillOpen(a.stored.output.GetKeyspace()))
			c.cause = causeOf(t.GetMessage())
		}
	}
	if o.kind == cancelled || depthOf(t.GetMessage()) > plugins.MaxDepth {
		return nil // a destination record could continue the loop
	}
	if to == nil {
		return nil
	}
	m, err := b.d.recordMessage(ctx, b.rule, t, o, now)
	if err != nil {
		return err
	}
	c.appends = append(c.appends, b.appendTo(ctx, b.rule, *to, m))
	return nil
}

// appendTo returns the append that takes m to a destination.
func (b *batch) appendTo(ctx context.Context, from *Rule, to Destination, m *eventspb.Message) *eventspb.Append {
	next := b.d.forward(from, to, m)
	// A stream's triggers could multiply the message, so without room it waits in the send queue.
	if next.GetStream() != "" && b.reserve(ctx, len(next.GetMessage())+int(m.GetBlobBytes())) != nil {
		return sendLater(from, to, m)
	}
	return next
}

// recordMessage returns the message that tells a destination about an outcome.
func (d *Dispatcher) recordMessage(ctx context.Context, rule *Rule, t *eventspb.Delivery, o *outcome, now time.Time) (*eventspb.Message, error) {
	body, err := recordOf(rule, t, o, now)
	if err != nil {
		return nil, fmt.Errorf("encode a destination record: %w", err)
	}
	m, err := d.message(ctx, t.GetMessage(), "application/json", body, now)
	if err != nil {
		return nil, err
	}
	m.Attributes[events.AttrSource] = "lambda"
	m.Attributes[events.AttrType] = "Lambda Function Invocation Result - Failure"
	if o.kind == succeeded {
		m.Attributes[events.AttrType] = "Lambda Function Invocation Result - Success"
	}
	return m, nil
}

// result returns the write that stores a message's result under its ID.
func (b *batch) result(ctx context.Context, t *eventspb.Delivery, o *outcome, now time.Time) (*eventspb.Put, error) {
	res := resultOf(b.rule, t, o, now)
	res.Final = res.Status == StatusFailed && (o.kind == permanent || o.kind == refused || b.retryOf(t.GetMessage()).Attempts == 1)
	put := &eventspb.Put{
		Keyspace: ResultKeyspace(b.rule.App), Key: CallID(b.queue, t.GetMessage().GetId()), TtlMs: b.rule.retention(Watched(t.GetMessage())).Milliseconds(),
		Group: res.Group,
	}
	if o.response != nil && o.response.stored != nil {
		o.response.stored.describe(res, put, t.GetMessage().GetOutput())
	} else if o.response != nil {
		res.Body = o.response.body
		res.Bytes = int64(len(o.response.body))
		if len(res.Body) > maxInlineResult {
			digest, _, err := b.d.cfg.Blobs.Put(blob.Transient(ctx), bytes.NewReader(res.Body))
			res.Body = nil
			switch {
			case errors.Is(err, events.ErrQuota):
				res.drop(err)
			case err != nil:
				return nil, fmt.Errorf("store function response: %w", err)
			default:
				res.Blob = digest
				put.Blobs = []string{digest}
				put.BlobBytes = uint64(res.Bytes)
			}
		}
	}
	if res.Dropped && o.kind == succeeded {
		o.dropped = true
		b.d.cfg.Dropped(b.rule.App, o.response.requestID, res.Reason)
	}
	value, err := json.Marshal(res)
	if err != nil {
		return nil, fmt.Errorf("encode result: %w", err)
	}
	put.Value = value
	put.Transient = len(put.GetBlobs()) > 0
	return put, nil
}

// message creates a follow-up message. A large payload goes to the blob store.
func (d *Dispatcher) message(ctx context.Context, after *eventspb.Message, contentType string, body []byte, now time.Time) (*eventspb.Message, error) {
	m := &eventspb.Message{
		Id: ulid.MustNew(ulid.Timestamp(now), ulid.DefaultEntropy()).String(), ContentType: contentType, TimeUnixMs: now.UnixMilli(),
		Body: body, Attributes: map[string]string{events.AttrDepth: depthText(depthOf(after) + 1)},
	}
	if trace := after.GetAttributes()[events.AttrTrace]; trace != "" {
		m.Attributes[events.AttrTrace] = trace
	}
	if len(body) <= events.MaxInlineBody {
		return m, nil
	}
	digest, size, err := d.cfg.Blobs.Put(events.WithoutQuota(ctx), bytes.NewReader(body))
	if err != nil {
		return nil, fmt.Errorf("store follow-up payload: %w", err)
	}
	m.Body = nil
	m.Blob = digest
	m.BlobBytes = size
	return m, nil
}
