package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/events/eventspb"
)

// produceTimeout is how long a broker waits for its followers, before it answers that it does not know.
const produceTimeout = 10 * time.Second

var _ connector.Producer = (*client)(nil)

// producer is a client that waits for all in-sync replicas, and repeats a request without storing it twice.
type producer struct {
	*kgo.Client
	// doubts counts the requests that a broker may have stored without confirming it. The library
	// repeats those, and reports only the last attempt, so a refusal does not prove that nothing is stored.
	doubts atomic.Uint64
}

// OnBrokerE2E implements [kgo.HookBrokerE2E].
func (p *producer) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, e kgo.BrokerE2E) {
	if key == kmsg.Produce.Int16() && (e.Err() != nil || e.DurationE2E() >= produceTimeout) {
		p.doubts.Add(1)
	}
}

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

// produce stores records.
func (c *client) produce(ctx context.Context, f *connector.Feed, records []*kgo.Record) error {
	p, err := c.openProducer(ctx)
	if err != nil {
		return connector.Declined(err)
	}
	doubts := p.doubts.Load()
	results := p.ProduceSync(ctx, records...)
	doubted := p.doubts.Load() != doubts
	// A user who may write no topic gets no producer ID, and the client would not ask again. Neither
	// would it adopt a topic that was replaced.
	err = results.FirstErr()
	if (errors.Is(err, kerr.ClusterAuthorizationFailed) || errors.Is(err, kerr.UnknownTopicID)) && c.producer.CompareAndSwap(p, nil) {
		_ = p.Flush(ctx) // for the requests of other streams
		p.Close()
	}
	return c.outcome(f, results, doubted)
}

func (c *client) openProducer(ctx context.Context) (*producer, error) {
	s, err := c.connect(ctx)
	if err != nil {
		return nil, err
	}
	for {
		if p := c.producer.Load(); p != nil {
			return p, nil
		}
		fresh := new(producer)
		if fresh.Client, err = kgo.NewClient(append([]kgo.Opt{
			kgo.RetryTimeout(retryTimeout), kgo.ProducerLinger(0), kgo.MaxBufferedBytes(maxUnsent), kgo.AllowIdempotentProduceCancellation(),
			kgo.ProduceRequestTimeout(produceTimeout), kgo.WithHooks(fresh),
		}, s.options...)...); err != nil {
			return nil, fmt.Errorf("configure the Kafka producer: %w", err)
		} else if !c.producer.CompareAndSwap(nil, fresh) {
			fresh.Close()
		}
	}
}

// outcome returns nil if all records are stored. The error is definite only if it is one of those that are
// listed here, all records have it, and no earlier attempt is in doubt. After any other, some may be stored.
func (c *client) outcome(f *connector.Feed, results kgo.ProduceResults, doubted bool) error {
	err := results.FirstErr()
	if err == nil {
		return nil
	}
	code, answered := errors.AsType[*kerr.Error](err)
	differs := func(r kgo.ProduceResult) bool { return !errors.Is(r.Err, code) }
	definite := answered && !doubted && !slices.ContainsFunc(results, differs)
	switch code {
	case kerr.MessageTooLarge, kerr.InvalidRecord:
		err = fmt.Errorf("topic %s: %w; an event must fit in 1 MB and in max.message.bytes, and needs a key if the topic is compacted", f.Remote, err)
		if definite {
			return fmt.Errorf("%w: %w", events.ErrInvalid, err)
		}
	case kerr.UnknownTopicID:
		if definite {
			return errReplaced
		}
	case kerr.ClusterAuthorizationFailed, kerr.TopicAuthorizationFailed:
		err = connector.Explain(err, "allow the user to write topic "+f.Remote)
	case kerr.UnknownTopicOrPartition:
		err = c.explainTopic(f, err)
	default:
		return c.explainTopic(f, err)
	}
	if definite {
		return connector.Declined(err)
	}
	return err
}
