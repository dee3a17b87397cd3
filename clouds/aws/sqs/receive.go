package sqs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/events/publish"
	"github.com/covey-dev/covey/internal/arn"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/api/aws"
)

const (
	// maxReceive is SQS's limit on the messages in one response.
	maxReceive = 10
	// unreadableBackoff delays a message whose payload could not be read, so that the next
	// receive does not pick it up immediately.
	unreadableBackoff = 5 * time.Second
)

func (s service) receiveMessage(ctx context.Context, r *aws.Request, in *receiveMessageRequest) (*receiveMessageResult, error) {
	q, err := s.open(ctx, r, in.QueueURL)
	if err != nil {
		return nil, err
	}
	limit := *cmp.Or(in.MaxNumberOfMessages, new(int64(1)))
	wait := *cmp.Or(in.WaitTimeSeconds, new(q.number("ReceiveMessageWaitTimeSeconds")))
	lease := int64(q.GetVisibilityTimeoutMs())
	if seconds := in.VisibilityTimeout; seconds != nil {
		if err := within("VisibilityTimeout", *seconds, 0, maxVisibility); err != nil {
			return nil, err
		}
		lease = max(*seconds*1000, 1) // 0 would mean the default
	}
	if err := within("MaxNumberOfMessages", limit, 1, maxReceive); err != nil {
		return nil, err
	}
	if err := within("WaitTimeSeconds", wait, 0, maxWait); err != nil {
		return nil, err
	}
	works, err := s.broker.Lease(ctx, &eventspb.LeaseRequest{Queue: events.SourceName(q.Source), Max: int32(limit), WaitMs: wait * 1000, LeaseMs: lease})
	if err != nil {
		return nil, err
	}
	out := new(receiveMessageResult)
	policy, receives := parseRedrive(q.attribute("RedrivePolicy"))
	for _, work := range works {
		unread := map[string]error{} // by key, whose later messages must wait too
		for _, task := range work.Tasks {
			d := task.Delivery
			key := task.GetMessage().GetKey()
			body, err := s.publisher.Payload(ctx, d.GetMessage(), maxMessageBytes)
			if err = cmp.Or(unread[key], err); key != "" && !errors.Is(err, blob.ErrLost) && !errors.Is(err, errdefs.ErrTooLarge) {
				unread[key] = err
			}
			switch {
			case err != nil:
				err = fmt.Errorf("read message: %w", err)
			case receives > 0 && int64(d.GetLease().GetAttempt()) > receives:
				err = s.move(ctx, q, policy, d, body)
			default:
				out.Messages = append(out.Messages, received(in, d, body))
			}
			if err != nil {
				s.settleUndeliverable(ctx, r, d, err)
			}
		}
	}
	return out, nil
}

// move sends a message to the queue that the redrive policy names. The deduplication key
// makes it safe to repeat after a failure between the two steps.
func (s service) move(ctx context.Context, q queue, p redrivePolicy, d *eventspb.Delivery, body []byte) error {
	to := q.key
	m := d.GetMessage()
	_, to.Name, _ = arn.Parse(p.Target, "sqs")
	_, err := s.publisher.Publish(events.WithoutQuota(ctx), to, publish.Event{
		ID: m.GetId(), Key: m.GetKey(), ContentType: m.GetContentType(), Attributes: m.GetAttributes(), Body: body,
		Dedup: fmt.Sprintf("%s %d", q.key, d.GetLease().GetSeq()),
	})
	if err != nil {
		return err
	}
	return s.delete(ctx, q, events.FormatLease(d.GetLease()))
}

// settleUndeliverable dead-letters a message that can never be delivered, and delays any
// other.
func (s service) settleUndeliverable(ctx context.Context, r *aws.Request, d *eventspb.Delivery, cause error) {
	settle := &eventspb.Settle{Lease: d.GetLease(), Verdict: eventspb.Verdict_VERDICT_DEAD, Reason: cause.Error()}
	if errors.Is(cause, errdefs.ErrTooLarge) {
		settle.Reason = fmt.Sprintf("message has %d bytes; the SQS API delivers at most %d", d.GetMessage().GetBlobBytes(), maxMessageBytes)
	} else if errors.Is(cause, blob.ErrLost) {
		settle.Reason = events.ReasonLost
	} else if !errors.Is(cause, publish.ErrNoSource) {
		settle.Verdict = eventspb.Verdict_VERDICT_RELEASE
		settle.DelayMs = unreadableBackoff.Milliseconds()
	}
	err := s.broker.Settle(ctx, settle) // on failure, the lease expires and the message is redelivered
	if ctx.Err() == nil {
		r.Log.Warn().Err(errors.Join(cause, err)).Str("message_id", d.GetMessage().GetId()).Msg("cannot deliver message")
	}
}

// received converts a delivery to a message with the requested attributes.
func received(in *receiveMessageRequest, d *eventspb.Delivery, body []byte) message {
	m := format.MessageOf(d)
	m.Body = body
	text, attributes := m.Text()
	attributes = selectAttributes(attributes, in.MessageAttributeNames)
	out := message{
		MessageID: m.ID, ReceiptHandle: events.FormatLease(d.GetLease()), Body: text, MD5OfBody: format.MD5([]byte(text)),
		Attributes:             selectAttributes(m.SQSAttributes(), append(in.AttributeNames, in.MessageSystemAttributeNames...)),
		MD5OfMessageAttributes: format.MD5OfAttributes(attributes),
	}
	if attributes != nil {
		out.MessageAttributes = map[string]messageAttributeValue{}
	}
	for name, a := range attributes {
		v := messageAttributeValue{DataType: a.Type, StringValue: a.Value}
		if a.Binary() {
			v.StringValue = ""
			v.BinaryValue = a.Bytes()
		}
		out.MessageAttributes[name] = v
	}
	return out
}

// leaseOf decodes a receipt handle. It returns nil for a handle from a Lambda event. The trigger holds that lease and
// settles it by the call's outcome, so deleting the message or changing its visibility
// succeeds without effect.
func (q queue) leaseOf(receipt string) (*eventspb.Lease, error) {
	if strings.HasPrefix(receipt, format.ReceiptPrefix) {
		return nil, nil
	}
	if lease := events.ParseLease(events.SourceName(q.Source), receipt); lease != nil {
		return lease, nil
	}
	return nil, errReceiptHandleIsInvalid.New("The receipt handle %.80q is invalid.", receipt)
}

func (s service) deleteMessage(ctx context.Context, r *aws.Request, in *deleteMessageRequest) error {
	q, err := s.open(ctx, r, in.QueueURL)
	if err != nil {
		return err
	}
	return s.delete(ctx, q, in.ReceiptHandle)
}

func (s service) deleteMessageBatch(ctx context.Context, r *aws.Request, in *deleteMessageBatchRequest) (*deleteMessageBatchResult, error) {
	q, err := s.open(ctx, r, in.QueueURL)
	if err != nil {
		return nil, err
	}
	if err := batch.Check(len(in.Entries), func(i int) string { return in.Entries[i].ID }); err != nil {
		return nil, err
	}
	out := new(deleteMessageBatchResult)
	for _, e := range in.Entries {
		if err := s.delete(ctx, q, e.ReceiptHandle); err != nil {
			out.Failed = append(out.Failed, failure(r, e.ID, err))
		} else {
			out.Successful = append(out.Successful, deleteMessageBatchResultEntry{ID: e.ID})
		}
	}
	return out, nil
}

// delete removes a message, even after its visibility timeout, unless another consumer
// holds it by then. As in SQS, it succeeds either way.
func (s service) delete(ctx context.Context, q queue, receipt string) error {
	lease, err := q.leaseOf(receipt)
	if lease == nil {
		return err
	}
	err = s.broker.Settle(ctx, &eventspb.Settle{Lease: lease, Verdict: eventspb.Verdict_VERDICT_DONE})
	if errors.Is(err, events.ErrLeaseLost) && lease.GetToken() != "" { // its number is an engine's
		return nil
	} else if errors.Is(err, events.ErrLeaseLost) { // a purge spares leased messages
		_, err = s.broker.Commit(ctx, &eventspb.Txn{Purges: []*eventspb.Purge{{Queue: lease.GetQueue(), Seqs: []uint64{lease.GetSeq()}}}})
	}
	return err
}

func (s service) changeMessageVisibility(ctx context.Context, r *aws.Request, in *changeMessageVisibilityRequest) error {
	q, err := s.open(ctx, r, in.QueueURL)
	if err != nil {
		return err
	}
	return s.hide(ctx, r, q, in.ReceiptHandle, *in.VisibilityTimeout)
}

func (s service) changeMessageVisibilityBatch(ctx context.Context, r *aws.Request, in *changeMessageVisibilityBatchRequest) (*changeMessageVisibilityBatchResult, error) {
	q, err := s.open(ctx, r, in.QueueURL)
	if err != nil {
		return nil, err
	}
	if err := batch.Check(len(in.Entries), func(i int) string { return in.Entries[i].ID }); err != nil {
		return nil, err
	}
	out := new(changeMessageVisibilityBatchResult)
	for _, e := range in.Entries {
		// The Go SDK omits a timeout of 0.
		if err := s.hide(ctx, r, q, e.ReceiptHandle, *cmp.Or(e.VisibilityTimeout, new(int64))); err != nil {
			out.Failed = append(out.Failed, failure(r, e.ID, err))
		} else {
			out.Successful = append(out.Successful, changeMessageVisibilityBatchResultEntry{ID: e.ID})
		}
	}
	return out, nil
}

// hide restarts a message's visibility timeout. A timeout of 0 returns the message to the
// queue, or dead-letters it if it has reached the receive limit.
func (s service) hide(ctx context.Context, r *aws.Request, q queue, receipt string, seconds int64) error {
	lease, err := q.leaseOf(receipt)
	if err != nil {
		return err
	}
	if err := within("VisibilityTimeout", seconds, 0, maxVisibility); err != nil {
		return err
	}
	if lease == nil {
		r.Warnf("this has no effect on a trigger's message; fail the message to retry it, after the trigger's minBackoff")
		return nil
	}
	if seconds > 0 {
		err = s.broker.Extend(ctx, lease, time.Duration(seconds)*time.Second)
	} else {
		settle := &eventspb.Settle{Lease: lease, Verdict: eventspb.Verdict_VERDICT_RETRY, Reason: "returned by the receiver"}
		if lease.GetAttempt() >= q.GetMaxReceives() {
			settle.Verdict = eventspb.Verdict_VERDICT_DEAD
		}
		err = s.broker.Settle(ctx, settle)
	}
	if errors.Is(err, events.ErrLeaseLost) {
		return errMessageNotInflight.New("The message is not in flight.")
	}
	return err
}
