package jetstream

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/semaphore"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
)

const (
	// maxHeld bounds the payloads that a node holds for one feed, and again those of one pull.
	maxHeld = 32 << 20
	// pullWait is how long a pull stays open, which also delays the end of a consumer.
	pullWait = time.Second
	// minWindow lets the messages that are already on their way join a batch.
	minWindow = 5 * time.Millisecond
	// spareDeliveries is how often a message may be lost with a node or a connection before
	// that uses up its last attempt.
	spareDeliveries = 3
)

// consumption is one node's share of a feed.
type consumption struct {
	feed  *connector.Feed
	sink  connector.Sink
	bytes *semaphore.Weighted
	freed chan struct{} // capacity 1; signals that held has shrunk

	mu   sync.Mutex
	held map[jetstream.Msg]bool // received and not yet settled; guarded by mu
}

// Consume implements connector.Client.
func (c *client) Consume(ctx context.Context, f *connector.Feed, sink connector.Sink) error {
	consumer, err := c.consumer(ctx, f)
	if err != nil {
		return err
	}
	js, err := c.connect(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = js.Conn().FlushTimeout(dialTimeout) }() // a lost acknowledgment repeats its message
	r := &consumption{feed: f, sink: sink, bytes: semaphore.NewWeighted(maxHeld), freed: make(chan struct{}, 1), held: map[jetstream.Msg]bool{}}
	working, stop := context.WithCancel(context.WithoutCancel(ctx))
	var progress, work sync.WaitGroup
	defer progress.Wait()
	defer stop()
	progress.Go(func() { r.reportProgress(working) })

	ctx, cancel := context.WithCancel(ctx)
	received := make(chan jetstream.Msg)
	work.Go(func() { r.batch(ctx, received, &work) })
	err = r.pull(ctx, consumer, received, int(max(maxHeld/max(js.Conn().MaxPayload(), 1), 1)))
	cancel()
	close(received)
	work.Wait()
	return err
}

// pull asks for messages while this node has room, at most perPull at a time.
func (r *consumption) pull(ctx context.Context, consumer jetstream.Consumer, to chan<- jetstream.Msg, perPull int) error {
	for ctx.Err() == nil {
		policy := r.sink.Policy()
		r.mu.Lock()
		room := max(policy.MaxInFlight/r.sink.Nodes(), policy.Batch, 1) - len(r.held)
		r.mu.Unlock()
		if room <= 0 {
			select {
			case <-r.freed:
			case <-ctx.Done():
			}
			continue
		}
		pulled, err := consumer.Fetch(min(room, perPull), jetstream.FetchMaxWait(pullWait))
		if err != nil {
			return explain(err)
		}
		for m := range pulled.Messages() {
			r.mu.Lock()
			r.held[m] = true
			r.mu.Unlock()
			if r.bytes.Acquire(ctx, weight(m)) != nil {
				_ = m.Nak() // otherwise ackWait returns it
			} else {
				to <- m
			}
		}
		// A pull times out while the library reconnects.
		if err := pulled.Error(); err != nil && !errors.Is(err, nats.ErrTimeout) {
			return explain(err)
		}
	}
	return nil
}

func weight(m jetstream.Msg) int64 { return min(int64(len(m.Data())), maxHeld) }

// batch groups messages by the trigger's size and window, and processes each group in work.
func (r *consumption) batch(ctx context.Context, received <-chan jetstream.Msg, work *sync.WaitGroup) {
	for first := range received {
		policy, batch := r.sink.Policy(), []jetstream.Msg{first}
		window := time.After(max(policy.Window, minWindow))
		for filling := true; filling && len(batch) < policy.Batch; {
			select {
			case m, ok := <-received:
				if filling = ok; ok {
					batch = append(batch, m)
				}
			case <-window:
				filling = false
			}
		}
		work.Go(func() { r.process(ctx, batch) })
	}
}

// process settles a batch. JetStream counts every delivery, so a message whose call did not
// start waits here instead of going back.
func (r *consumption) process(ctx context.Context, batch []jetstream.Msg) {
	for len(batch) > 0 {
		w := &events.Work{Queue: r.feed.Name}
		for _, m := range batch {
			d := delivery(r.feed, m)
			if attempts := r.feed.Trigger.GetRetry().GetAttempts(); d.Lease.Attempt <= attempts+spareDeliveries {
				d.Lease.Attempt = min(d.Lease.Attempt, attempts)
			}
			w.Tasks = append(w.Tasks, &events.Task{Delivery: d})
		}
		verdicts, err := r.sink.Process(w)
		if err != nil {
			r.sink.Logger.Warn().Err(err).Msg("events could not be settled")
			verdicts = make([]*eventspb.Settle, len(batch))
		}
		var again []jetstream.Msg
		wait := minWindow
		for i, m := range batch {
			switch delay := time.Duration(verdicts[i].GetDelayMs()) * time.Millisecond; verdicts[i].GetVerdict() {
			case eventspb.Verdict_VERDICT_DONE, eventspb.Verdict_VERDICT_DEAD:
				r.release(m, m.Ack)
			case eventspb.Verdict_VERDICT_RETRY:
				r.release(m, func() error { return m.NakWithDelay(delay) })
			case eventspb.Verdict_VERDICT_RELEASE:
				again, wait = append(again, m), max(wait, delay)
			default:
				again, wait = append(again, m), max(wait, ackWait)
			}
		}
		if batch = again; len(batch) > 0 && !backoff.Sleep(ctx, wait) {
			for _, m := range batch {
				r.release(m, m.Nak)
			}
			return
		}
	}
}

// release answers for a message and makes room. If the answer is lost, the message comes again.
func (r *consumption) release(m jetstream.Msg, answer func() error) {
	r.mu.Lock()
	delete(r.held, m)
	r.mu.Unlock()
	_ = answer()
	r.bytes.Release(weight(m))
	select {
	case r.freed <- struct{}{}:
	default:
	}
}

// reportProgress keeps the held messages from being delivered again.
func (r *consumption) reportProgress(ctx context.Context) {
	for backoff.Sleep(ctx, ackWait/4) {
		r.mu.Lock() // a report after the answer would replace a retry's delay
		for m := range r.held {
			_ = m.InProgress()
		}
		r.mu.Unlock()
	}
}
