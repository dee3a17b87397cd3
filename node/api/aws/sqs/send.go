package sqs

import (
	"fmt"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/publish"
)

// sendResult is the response for one sent message.
type sendResult struct {
	ID            string `json:"Id,omitempty" xml:"Id,omitempty"`
	MessageID     string `json:"MessageId" xml:"MessageId"`
	BodySum       string `json:"MD5OfMessageBody" xml:"MD5OfMessageBody"`
	AttributesSum string `json:"MD5OfMessageAttributes,omitempty" xml:"MD5OfMessageAttributes,omitempty"`
	Sequence      string `json:"SequenceNumber,omitempty" xml:"SequenceNumber,omitempty"`
}

// maxDelay is the longest delay that SQS allows, in seconds.
const maxDelay = 900

func (c *call) send() (any, error) {
	key, _, err := c.queue()
	if err != nil {
		return nil, err
	}
	all, err := c.publish(key, c.in.entry)
	if err != nil {
		return nil, err
	}
	return &all[0], nil
}

type sentBatch struct {
	Successful []sendResult `json:"Successful" xml:"SendMessageBatchResultEntry"`
	Failed     []batchError `json:"Failed,omitempty" xml:"BatchResultErrorEntry"`
}

// batchError reports a failed batch entry.
type batchError struct {
	ID          string `json:"Id" xml:"Id"`
	Code        string `json:"Code" xml:"Code"`
	Message     string `json:"Message" xml:"Message"`
	SenderFault bool   `json:"SenderFault" xml:"SenderFault"`
}

func failure(id string, err error) batchError {
	e := toAPIError(err)
	return batchError{ID: id, Code: e.code, Message: e.message, SenderFault: e.status < 500}
}

// maxBatch is the maximum number of entries in a batch.
const maxBatch = 10

// entries validates and returns the entries of a batch.
func (c *call) entries() ([]entry, error) {
	seen := map[string]bool{}
	for _, e := range c.in.Entries {
		if e.ID == "" || seen[e.ID] {
			return nil, refuse(400, "BatchEntryIdsNotDistinct", "The entries of a batch must have distinct Ids.")
		}
		seen[e.ID] = true
	}
	switch n := len(c.in.Entries); {
	case n == 0:
		return nil, refuse(400, "EmptyBatchRequest", "There should be at least one entry in the request.")
	case n > maxBatch:
		return nil, refuse(400, "TooManyEntriesInBatchRequest", "Maximum number of entries per request are 10.")
	}
	return c.in.Entries, nil
}

// sendBatch stores a batch atomically.
func (c *call) sendBatch() (any, error) {
	key, _, err := c.queue()
	if err != nil {
		return nil, err
	}
	entries, err := c.entries()
	if err != nil {
		return nil, err
	}
	all, err := c.publish(key, entries...)
	if err != nil {
		return nil, err
	}
	for i := range all {
		all[i].ID = entries[i].ID
	}
	return &sentBatch{Successful: all}, nil
}

// publish stores messages.
func (c *call) publish(key state.SourceKey, entries ...entry) ([]sendResult, error) {
	out := make([]publish.Event, len(entries))
	for i, e := range entries {
		if e.Body == "" {
			return nil, refuse(400, "MissingParameter", "The request must contain the parameter MessageBody.")
		}
		if len(e.Body) > maxMessageBytes {
			return nil, invalid("One or more parameters are invalid. Reason: Message must be shorter than 1048576 bytes.")
		}
		if strings.ContainsFunc(e.Body, func(r rune) bool { return r < ' ' && !strings.ContainsRune("\t\n\r", r) || r == 0xfffe || r == 0xffff }) {
			return nil, refuse(400, "InvalidMessageContents", "The message body contains a character that XML cannot carry. Encode it, for example in base64.")
		}
		if err := checkAttributes(e.MessageAttributes); err != nil {
			return nil, err
		}
		out[i] = publish.Event{
			Key: e.Group, ContentType: "text/plain; charset=utf-8", Body: []byte(e.Body), Dedup: e.Dedup, Delay: -1,
			Attributes: events.ExternalAttributes(string(c.principal.ID), toEvent(e.MessageAttributes)),
		}
		if e.Delay != nil {
			if *e.Delay < 0 || *e.Delay > maxDelay {
				return nil, invalid("Value for parameter DelaySeconds is invalid. Reason: DelaySeconds must be >= 0 and <= 900.")
			}
			out[i].Delay = time.Duration(*e.Delay) * time.Second
		}
	}
	receipts, err := c.cfg.Publisher.Publish(c.ctx(), key, out...)
	if err != nil {
		return nil, err
	}
	all := make([]sendResult, len(entries))
	for i, e := range entries {
		all[i] = sendResult{MessageID: receipts[i].GetId(), BodySum: sumOf(e.Body), AttributesSum: sumOfAttributes(e.MessageAttributes)}
		if e.Group != "" {
			all[i].Sequence = sequence(receipts[i])
		}
	}
	return all, nil
}

// sequence formats a sequence number so that it sorts lexically.
func sequence(r *eventspb.Receipt) string { return fmt.Sprintf("%020d", r.GetSeq()) }
