package kafka

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/events/eventspb"
)

// A record that Covey wrote starts with these two headers. The others are its attributes.
const (
	headerID          = "covey-id"
	headerContentType = "covey-content-type"
)

// attrKeyEncoding tells a key that is not UTF-8 from the text that it becomes.
const attrKeyEncoding = "key-encoding"

var _ connector.Producer = (*client)(nil)

// Append implements [connector.Producer]. A receipt has the offset in the record's partition, plus 1.
func (c *client) Append(ctx context.Context, f *connector.Feed, txn *eventspb.Txn, messages []*eventspb.Message) ([]*eventspb.Receipt, error) {
	records := make([]*kgo.Record, len(messages))
	for i, m := range messages {
		if txn.GetAppends()[i].GetDedup() != "" {
			return nil, fmt.Errorf("a deduplication key is %w for %s, which is in Kafka; let the consumer skip repeated IDs", connector.ErrRefused, f.Name)
		}
		records[i] = recordOf(f.Remote, m)
	}
	err := c.produce(ctx, f, records)
	if errors.Is(err, errReplaced) {
		err = c.produce(ctx, f, records)
	}
	if err != nil {
		return nil, err
	}
	receipts := make([]*eventspb.Receipt, len(records))
	for i, r := range records {
		receipts[i] = &eventspb.Receipt{Id: messages[i].GetId(), Seq: uint64(r.Offset) + 1}
	}
	return receipts, nil
}

// produce stores records. If the broker has refused them all, the error says so.
func (c *client) produce(ctx context.Context, f *connector.Feed, records []*kgo.Record) error {
	s, err := c.connect(ctx)
	if err != nil {
		return connector.Declined(err)
	}
	p := c.producer.Load()
	for ; p == nil; p = c.producer.Load() {
		fresh, err := kgo.NewClient(append([]kgo.Opt{
			kgo.RetryTimeout(retryTimeout), kgo.ProducerLinger(0), kgo.MaxBufferedBytes(maxUnsent), kgo.AllowIdempotentProduceCancellation(),
		}, s.options...)...)
		if err != nil {
			return fmt.Errorf("configure the Kafka producer: %w", err)
		} else if !c.producer.CompareAndSwap(nil, fresh) {
			fresh.Close()
		}
	}
	results := p.ProduceSync(ctx, records...)
	err = results.FirstErr()
	refused := err != nil && !slices.ContainsFunc(results, func(r kgo.ProduceResult) bool { return !errors.Is(r.Err, err) })
	// A user who may write no topic gets no producer ID, and the client would not ask again. Neither
	// would it adopt a topic that was replaced.
	if (errors.Is(err, kerr.ClusterAuthorizationFailed) || errors.Is(err, kerr.UnknownTopicID)) && c.producer.CompareAndSwap(p, nil) {
		_ = p.Flush(ctx) // for the requests of other streams
		p.Close()
	}
	switch {
	case errors.Is(err, kerr.ClusterAuthorizationFailed), errors.Is(err, kerr.TopicAuthorizationFailed):
		err = connector.Explain(err, "allow the user to write topic "+f.Remote)
	case errors.Is(err, kerr.UnknownTopicID) && refused:
		return errReplaced
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		err = c.explainTopic(f, err)
	default:
		return c.explainTopic(f, err)
	}
	if refused {
		return connector.Declined(err)
	}
	return err
}

func recordOf(topic string, m *eventspb.Message) *kgo.Record {
	r := &kgo.Record{Topic: topic, Value: m.GetBody(), Timestamp: time.UnixMilli(m.GetTimeUnixMs()), Headers: []kgo.RecordHeader{
		{Key: headerID, Value: []byte(m.GetId())}, {Key: headerContentType, Value: []byte(m.GetContentType())},
	}}
	if r.Value == nil {
		r.Value = []byte{} // null would delete the key from a compacted topic
	}
	if m.GetKey() != "" {
		r.Key = []byte(m.GetKey())
	}
	for _, name := range slices.Sorted(maps.Keys(m.GetAttributes())) {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: name, Value: []byte(m.GetAttributes()[name])})
	}
	return r
}

// parts holds a task and all that it points to, so that a batch takes one allocation.
type parts struct {
	task     events.Task
	delivery eventspb.Delivery
	lease    eventspb.Lease
	message  eventspb.Message
	kafka    eventspb.KafkaRecord
}

// messageOf is the inverse of recordOf, and also takes the records of other producers.
func (p *parts) messageOf(f *connector.Feed, identity string, r *kgo.Record) *eventspb.Message {
	m := &p.message
	k := &p.kafka
	m.Key = attribute(r.Key).Value
	m.Body = r.Value
	m.TimeUnixMs = r.Timestamp.UnixMilli()
	m.Tombstone = r.Value == nil
	headers := r.Headers
	ours := len(headers) >= 2 && headers[0].Key == headerID && headers[1].Key == headerContentType
	if ours {
		m.Id = attribute(headers[0].Value).Value
		m.ContentType = attribute(headers[1].Value).Value
		headers = headers[2:]
	}
	if m.Id == "" {
		m.Id = connector.EventID(r.Topic, identity, m.TimeUnixMs, int64(r.Partition), r.Offset)
	}
	if !utf8.Valid(r.Key) {
		m.Attributes = map[string]string{attrKeyEncoding: "base64"}
	} else if len(headers) > 0 {
		m.Attributes = make(map[string]string, len(headers))
	}
	for _, h := range headers {
		switch name, a := strings.ToValidUTF8(h.Key, "?"), attribute(h.Value); {
		case ours && events.Portable(name):
			m.Attributes[name] = a.Value
		case ours:
		case strings.EqualFold(name, "content-type"):
			m.ContentType = a.Value
		default:
			events.SetAttribute(m.Attributes, name, a)
		}
	}
	if !ours && len(headers) > 0 {
		if _, structured := connector.Unwrap(m, connector.BindingKafka); structured {
			k.Envelope = r.Value
		}
	}
	if f.Source == nil { // a stream's events do not show where it lives
		k.Partition = r.Partition
		k.Offset = r.Offset
		k.Key = r.Key
		k.LogAppendTime = r.Attrs.TimestampType() == 1
		m.Kafka = k
		for _, h := range r.Headers {
			k.Headers = append(k.Headers, &eventspb.KafkaHeader{Name: strings.ToValidUTF8(h.Key, "?"), Value: h.Value})
		}
	}
	return m
}

// attribute returns bytes as text, in base64 if they are not UTF-8.
func attribute(value []byte) events.Attribute {
	if utf8.Valid(value) {
		return events.Attribute{Type: "String", Value: string(value)}
	}
	return events.Attribute{Type: "Binary", Value: base64.StdEncoding.EncodeToString(value)}
}
