package sqs

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/publish"
)

// SQS limits.
const (
	maxReceive    = 10
	maxWait       = 20
	maxVisibility = 12 * 60 * 60
	// maxMessageBytes is the size of the largest message that can be sent or received.
	maxMessageBytes = 1 << 20
)

// unreadableBackoff delays a message whose payload could not be read, so that the next
// receive does not pick it up immediately.
const unreadableBackoff = 5 * time.Second

type receivedBody struct {
	Messages []received `json:"Messages,omitempty" xml:"Message"`
}

type received struct {
	MessageID         string       `json:"MessageId" xml:"MessageId"`
	Receipt           string       `json:"ReceiptHandle" xml:"ReceiptHandle"`
	BodySum           string       `json:"MD5OfBody" xml:"MD5OfBody"`
	Body              string       `json:"Body" xml:"Body"`
	Attributes        stringMap    `json:"Attributes,omitempty" xml:"Attribute"`
	AttributesSum     string       `json:"MD5OfMessageAttributes,omitempty" xml:"MD5OfMessageAttributes,omitempty"`
	MessageAttributes attributeMap `json:"MessageAttributes,omitempty" xml:"MessageAttribute"`
}

func (c *call) receive() (any, error) {
	key, source, err := c.queue()
	if err != nil {
		return nil, err
	}
	limit, wait, hidden := orElse(c.in.Max, 1), orElse(c.in.Wait, 0), orElse(c.in.Visibility, 0)
	if limit < 1 || limit > maxReceive || wait < 0 || wait > maxWait || hidden < 0 || hidden > maxVisibility {
		return nil, invalid("MaxNumberOfMessages must be 1 to 10, WaitTimeSeconds 0 to 20 and VisibilityTimeout 0 to 43200.")
	}
	lease := int64(source.GetVisibilityTimeoutMs())
	if c.in.Visibility != nil {
		lease = max(int64(hidden)*1000, 1) // 0 would mean the default
	}
	works, err := c.cfg.Queues.Lease(c.ctx(), &eventspb.LeaseRequest{Queue: key.String(), Max: int32(limit), WaitMs: int64(wait) * 1000, LeaseMs: lease})
	if err != nil {
		return nil, err
	}
	out := &receivedBody{}
	for _, work := range works {
		for _, task := range work.Tasks {
			m, err := c.message(task.Delivery)
			if err != nil {
				c.settleUndeliverable(task.Delivery, err)
				continue
			}
			out.Messages = append(out.Messages, m)
		}
	}
	return out, nil
}

// settleUndeliverable dead-letters an oversized message, and delays one that cannot be
// delivered for any other reason.
func (c *call) settleUndeliverable(d *eventspb.Delivery, cause error) {
	s := &eventspb.Settle{Lease: d.GetLease(), Verdict: eventspb.Verdict_VERDICT_RELEASE, Reason: cause.Error()}
	if errors.Is(cause, publish.ErrTooLarge) {
		s.Verdict = eventspb.Verdict_VERDICT_DEAD
		s.Reason = fmt.Sprintf("message has %d bytes; the SQS API delivers at most %d", d.GetMessage().GetBlobBytes(), maxMessageBytes)
	} else {
		s.DelayMs = unreadableBackoff.Milliseconds()
	}
	err := c.cfg.Queues.Settle(c.ctx(), s) // on failure, the lease expires and the message is redelivered
	if c.ctx().Err() == nil {
		c.log.Warn().Err(errors.Join(cause, err)).Str("invocation", c.id).Str("message_id", d.GetMessage().GetId()).Msg("cannot deliver message")
	}
}

// message converts a delivery to an SQS message with the requested attributes.
func (c *call) message(d *eventspb.Delivery) (received, error) {
	m := d.GetMessage()
	body, err := c.cfg.Publisher.Payload(c.ctx(), m, maxMessageBytes)
	if err != nil {
		return received{}, fmt.Errorf("read message: %w", err)
	}
	about := map[string]string{
		"SenderId": m.GetAttributes()[events.AttrCaller], "SentTimestamp": strconv.FormatInt(m.GetTimeUnixMs(), 10),
		"ApproximateReceiveCount": strconv.FormatUint(uint64(d.GetLease().GetAttempt()), 10),
		// The first receive time is not stored. The send time is a lower bound.
		"ApproximateFirstReceiveTimestamp": strconv.FormatInt(m.GetTimeUnixMs(), 10),
	}
	if m.GetKey() != "" {
		about["MessageGroupId"] = m.GetKey()
		about["SequenceNumber"] = fmt.Sprintf("%020d", d.GetLease().GetSeq())
	}
	attributes := selectAttributes(fromEvent(m.GetAttributes()), c.in.MessageAttributeNames)
	return received{
		MessageID: m.GetId(), Receipt: receiptOf(d.GetLease()), Body: string(body), BodySum: sumOf(string(body)),
		Attributes:        selectAttributes(about, append(c.in.AttributeNames, c.in.SystemAttributeNames...)),
		MessageAttributes: attributes, AttributesSum: sumOfAttributes(attributes),
	}, nil
}

// receiptOf encodes a lease as a receipt handle, and leaseOf decodes it. The handle
// omits the queue, which every request names.
func receiptOf(lease *eventspb.Lease) string {
	return strconv.FormatUint(lease.GetSeq(), 10) + "." + strconv.FormatUint(uint64(lease.GetAttempt()), 10)
}

func leaseOf(queue, receipt string) (*eventspb.Lease, error) {
	first, second, _ := strings.Cut(receipt, ".")
	seq, err := strconv.ParseUint(first, 10, 64)
	attempt, bad := strconv.ParseUint(second, 10, 32)
	if err != nil || bad != nil {
		return nil, errReceipt
	}
	return &eventspb.Lease{Queue: queue, Seq: seq, Attempt: uint32(attempt)}, nil
}

// eachEntry calls do for each batch entry and collects the successes and failures.
func (c *call) eachEntry(do func(*call, entry) error) ([]done, []batchError, error) {
	entries, err := c.entries()
	if err != nil {
		return nil, nil, err
	}
	var good []done
	var bad []batchError
	for _, e := range entries {
		if err := do(c, e); err != nil {
			bad = append(bad, failure(e.ID, err))
			continue
		}
		good = append(good, done{e.ID})
	}
	return good, bad, nil
}

type done struct {
	ID string `json:"Id" xml:"Id"`
}

type empty struct{}

func (c *call) remove() (any, error) { return &empty{}, c.removeOne(c.in.entry) }

// removeOne deletes a message. As in SQS, it succeeds even if the message was already
// deleted or redelivered.
func (c *call) removeOne(e entry) error {
	key, _, err := c.queue()
	if err != nil {
		return err
	}
	lease, err := leaseOf(key.String(), e.Receipt)
	if err != nil {
		return err
	}
	err = c.cfg.Queues.Settle(c.ctx(), &eventspb.Settle{Lease: lease, Verdict: eventspb.Verdict_VERDICT_DONE})
	if errors.Is(err, events.ErrLeaseLost) {
		return nil
	}
	return err
}

func (c *call) removeBatch() (any, error) {
	good, bad, err := c.eachEntry((*call).removeOne)
	return &struct {
		Successful []done       `json:"Successful" xml:"DeleteMessageBatchResultEntry"`
		Failed     []batchError `json:"Failed,omitempty" xml:"BatchResultErrorEntry"`
	}{good, bad}, err
}

func (c *call) changeVisibility() (any, error) { return &empty{}, c.changeVisibilityOne(c.in.entry) }

// changeVisibilityOne restarts a message's visibility timeout. A timeout of 0 returns
// the message to the queue, or dead-letters it if it has reached the receive limit.
func (c *call) changeVisibilityOne(e entry) error {
	key, source, err := c.queue()
	if err != nil {
		return err
	}
	lease, err := leaseOf(key.String(), e.Receipt)
	if err != nil {
		return err
	}
	seconds := orElse(e.Visibility, -1)
	if seconds < 0 || seconds > maxVisibility {
		return invalid("VisibilityTimeout must be 0 to 43200.")
	}
	if seconds > 0 {
		err = c.cfg.Queues.Extend(c.ctx(), lease, time.Duration(seconds)*time.Second)
	} else {
		s := &eventspb.Settle{Lease: lease, Verdict: eventspb.Verdict_VERDICT_RETRY, Reason: "returned by the receiver"}
		if lease.GetAttempt() >= source.GetMaxReceives() {
			s.Verdict = eventspb.Verdict_VERDICT_DEAD
		}
		err = c.cfg.Queues.Settle(c.ctx(), s)
	}
	if errors.Is(err, events.ErrLeaseLost) {
		return errNotInFlight
	}
	return err
}

func (c *call) changeVisibilityBatch() (any, error) {
	good, bad, err := c.eachEntry((*call).changeVisibilityOne)
	return &struct {
		Successful []done       `json:"Successful" xml:"ChangeMessageVisibilityBatchResultEntry"`
		Failed     []batchError `json:"Failed,omitempty" xml:"BatchResultErrorEntry"`
	}{good, bad}, err
}
