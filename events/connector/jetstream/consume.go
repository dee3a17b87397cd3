package jetstream

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/wake"
)

const (
	// maxHeld is how many bytes a node may hold for one feed and still pull. It also bounds one pull.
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
	conn  *nats.Conn
	feed  *connector.Feed
	sink  connector.Sink
	freed chan struct{} // capacity 1; signals that held has shrunk

	mu    sync.Mutex
	held  map[jetstream.Msg]bool // received and not yet settled; guarded by mu
	bytes int                    // of held; guarded by mu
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
	sink.Report("", nil)
	defer func() { _ = js.Conn().FlushTimeout(dialTimeout) }() // a lost acknowledgment repeats its message
	r := &consumption{conn: js.Conn(), feed: f, sink: sink, freed: make(chan struct{}, 1), held: map[jetstream.Msg]bool{}}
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

// pull asks for messages while this node has room, at most perPull at a time. It takes all that
// arrive at once, because the server would repeat those whose progress is not reported.
func (r *consumption) pull(ctx context.Context, consumer jetstream.Consumer, to chan<- jetstream.Msg, perPull int) error {
	for ctx.Err() == nil {
		room := r.room()
		if room <= 0 {
			select {
			case <-r.freed:
			case <-time.After(pullWait): // the policy may have changed
			case <-ctx.Done():
			}
			continue
		}
		pulled, err := consumer.Fetch(min(room, perPull), jetstream.FetchMaxWait(pullWait))
		if err != nil {
			return explain(err)
		}
		for m := range pulled.Messages() {
			if ctx.Err() != nil && !r.sink.Policy().Serve {
				_ = giveBack(m) // otherwise ackWait returns it
				continue
			}
			r.mu.Lock()
			r.held[m], r.bytes = true, r.bytes+weight(m)
			r.mu.Unlock()
			to <- m
		}
		// A pull times out while the library reconnects.
		if err := pulled.Error(); err != nil && !errors.Is(err, nats.ErrTimeout) {
			return explain(err)
		}
	}
	return nil
}

// room returns how many more messages this node may take.
func (r *consumption) room() int {
	policy := r.sink.Policy()
	share := max(policy.MaxInFlight/policy.Nodes, policy.Batch, 1)
	if policy.Slots >= 0 { // a job runs on the node that takes it
		share = policy.Slots
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.bytes >= maxHeld {
		return 0
	}
	return share - len(r.held)
}

func weight(m jetstream.Msg) int { return (&nats.Msg{Header: m.Headers(), Data: m.Data()}).Size() }

// giveBack returns a message once the pulls of the consumers that are ending have closed. It
// would otherwise bounce between them, and each delivery counts as an attempt.
func giveBack(m jetstream.Msg) error { return m.NakWithDelay(2 * pullWait) }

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
		w, exclusive := &events.Work{Queue: r.feed.Name}, r.sink.Policy().Exclusive
		revoked, stop := context.Background(), func() {}
		if exclusive {
			revoked, stop = r.fence(batch[0])
		}
		for _, m := range batch {
			d := delivery(r.feed, m)
			if attempts := r.feed.Trigger.GetRetry().GetAttempts(); d.Lease.Attempt <= attempts+spareDeliveries {
				d.Lease.Attempt = min(d.Lease.Attempt, attempts)
			}
			d.Lease.Exclusive = exclusive
			w.Tasks = append(w.Tasks, &events.Task{Delivery: d, Revoked: revoked})
		}
		verdicts, err := r.sink.Process(w)
		stop()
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
				if revoked.Err() != nil { // another node may have it by now
					r.release(m, func() error { return nil })
				} else {
					again, wait = append(again, m), max(wait, ackWait)
				}
			}
		}
		if batch = again; len(batch) > 0 && !backoff.Sleep(ctx, wait) {
			for _, m := range batch {
				r.release(m, func() error { return giveBack(m) })
			}
			return
		}
	}
}

// fence returns a context that ends if the server stops confirming the progress of m, before the
// server would give m to another node. That keeps a job from running twice at once.
func (r *consumption) fence(m jetstream.Msg) (revoked context.Context, stop func()) {
	const grace = ackWait * 2 / 3
	revoked, revoke := context.WithCancelCause(context.Background())
	timer := time.AfterFunc(grace, func() { revoke(events.ErrLeaseLost) })
	ctx, cancel := context.WithCancel(revoked)
	var renewing sync.WaitGroup
	renewing.Go(func() {
		for backoff.Sleep(ctx, ackWait/8) {
			attempt, cancel := context.WithTimeout(ctx, ackWait/4)
			sent := time.Now()
			if _, err := r.conn.RequestWithContext(attempt, m.Reply(), []byte("+WPI")); err == nil {
				timer.Reset(grace - time.Since(sent))
			}
			cancel()
		}
	})
	return revoked, func() {
		cancel()
		renewing.Wait()
		timer.Stop()
	}
}

// release answers for a message and makes room. If the answer is lost, the message comes again.
func (r *consumption) release(m jetstream.Msg, answer func() error) {
	r.mu.Lock()
	delete(r.held, m)
	r.bytes -= weight(m)
	r.mu.Unlock()
	_ = answer()
	wake.Up(r.freed)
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
