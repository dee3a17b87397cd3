package sqs

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/events/publish"
	"github.com/covey-dev/covey/node/api/aws"
	"github.com/covey-dev/covey/node/client/wire"
)

func (s service) sendMessage(ctx context.Context, r *aws.Request, in *sendMessageRequest) (*sendMessageResult, error) {
	q, err := s.open(ctx, r, in.QueueURL)
	if err != nil {
		return nil, err
	}
	e, err := q.event(r, sendMessageBatchRequestEntry{
		MessageBody: in.MessageBody, DelaySeconds: in.DelaySeconds, MessageAttributes: in.MessageAttributes,
		MessageGroupID: in.MessageGroupID, MessageDeduplicationID: in.MessageDeduplicationID,
	})
	if err != nil {
		return nil, err
	}
	receipts, err := s.publisher.Publish(ctx, q.key, e)
	if err != nil {
		return nil, err
	}
	sent, err := resultOf(e, receipts[0])
	if err != nil {
		return nil, err
	}
	return &sendMessageResult{
		MessageID: sent.MessageID, SequenceNumber: sent.SequenceNumber,
		MD5OfMessageBody: sent.MD5OfMessageBody, MD5OfMessageAttributes: sent.MD5OfMessageAttributes,
	}, nil
}

// sendMessageBatch stores the valid entries atomically.
func (s service) sendMessageBatch(ctx context.Context, r *aws.Request, in *sendMessageBatchRequest) (*sendMessageBatchResult, error) {
	q, err := s.open(ctx, r, in.QueueURL)
	if err != nil {
		return nil, err
	}
	if err := batch.Check(len(in.Entries), func(i int) string { return in.Entries[i].ID }); err != nil {
		return nil, err
	}
	var all []publish.Event
	var ids []string
	out := new(sendMessageBatchResult)
	for _, entry := range in.Entries {
		if e, err := q.event(r, entry); err != nil {
			out.Failed = append(out.Failed, failure(r, entry.ID, err))
		} else {
			all = append(all, e)
			ids = append(ids, entry.ID)
		}
	}
	if len(all) == 0 {
		return out, nil
	}
	receipts, err := s.publisher.Publish(ctx, q.key, all...)
	for i, receipt := range receipts {
		if sent, err := resultOf(all[i], receipt); err != nil {
			out.Failed = append(out.Failed, failure(r, ids[i], err))
		} else {
			sent.ID = ids[i]
			out.Successful = append(out.Successful, sent)
		}
	}
	return out, err
}

func failure(r *aws.Request, id string, err error) batchResultErrorEntry {
	e := r.Failure(err)
	return batchResultErrorEntry{ID: id, Code: e.Query, Message: e.Message, SenderFault: e.SenderFault()}
}

// event validates and converts a message.
func (q queue) event(r *aws.Request, in sendMessageBatchRequestEntry) (publish.Event, error) {
	e := publish.Event{
		Key: in.MessageGroupID, Dedup: in.MessageDeduplicationID, ContentType: "text/plain; charset=utf-8",
		Body: []byte(in.MessageBody), Attributes: r.Attributes(), Delay: -1,
	}
	notXML := func(r rune) bool {
		control := r < ' ' && !strings.ContainsRune("\t\n\r", r)
		return control || r == 0xfffe || r == 0xffff
	}
	if strings.ContainsFunc(in.MessageBody, notXML) {
		return e, errInvalidMessageContents.New("The message body contains a character that XML cannot carry. Encode it, for example in base64.")
	}
	if err := within("The size of MessageBody", int64(len(e.Body)), 1, q.number("MaximumMessageSize")); err != nil {
		return e, err
	}
	if in.DelaySeconds != nil {
		if err := within("DelaySeconds", *in.DelaySeconds, 0, maxDelay); err != nil {
			return e, err
		}
		e.Delay = time.Duration(*in.DelaySeconds) * time.Second
	}
	for name, v := range in.MessageAttributes {
		a, err := r.Attribute(name, v.DataType, v.StringValue, v.BinaryValue)
		if err != nil {
			return e, err
		}
		events.SetAttribute(e.Attributes, name, a)
	}
	if e.Dedup == "" && q.attribute("ContentBasedDeduplication") == "true" {
		e.Dedup = fmt.Sprintf("%x", sha256.Sum256(e.Body))
	}
	if e.Dedup != "" {
		e.Attributes[events.AttrDedup] = e.Dedup
		if q.attribute("DeduplicationScope") == "messageGroup" {
			e.Dedup = e.Key + " " + e.Dedup
		}
	}
	if !q.GetOrdered() && e.Key != "" { // the MessageGroupId names a group, and not an ordering key
		if err := wire.CheckGroup(e.Key); err != nil {
			return e, errInvalid.New("MessageGroupId is not valid: %v.", err)
		}
		e.Group = e.Key
		e.Key = ""
	}
	return e, nil
}

// resultOf describes a message that was sent.
func resultOf(e publish.Event, receipt *eventspb.Receipt) (sendMessageBatchResultEntry, error) {
	out := sendMessageBatchResultEntry{
		MessageID: receipt.GetId(), MD5OfMessageBody: format.MD5(e.Body), MD5OfMessageAttributes: format.MD5OfAttributes(events.SenderAttributes(e.Attributes)),
	}
	if e.Key != "" {
		out.SequenceNumber = format.Sequence(receipt.GetSeq())
	}
	return out, aws.CheckDuplicate(receipt, errInvalid)
}
