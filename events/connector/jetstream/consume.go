package jetstream

import (
	"cmp"
	"context"
	"slices"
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
	// maxHeld is how many bytes the feeds of a connection hold or ask for together, in equal shares.
	// A single feed gets half.
	maxHeld = 48 << 20
	// maxPull bounds the messages of one request, and overhead is about the memory of an empty one.
	maxPull, overhead = 256, 512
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
	client *client
	js     jetstream.JetStream
	// ackWait is the consumer's, which the user may have chosen.
	ackWait time.Duration
	feed    *connector.Feed
	sink    connector.Sink
	freed   chan struct{} // capacity 1; signals that held has shrunk

	mu    sync.Mutex
	held  map[jetstream.Msg]bool // received and not yet settled; guarded by mu
	bytes int                    // of held; guarded by mu
}

// Consume implements connector.Client.
func (c *client) Consume(ctx context.Context, f *connector.Feed, sink connector.Sink) error {
	js, err := c.connect(ctx)
	if err != nil {
		return err
	}
	a, err := c.attach(ctx, js, f, sink, true)
	if err == nil {
		err = adjust(ctx, js, f, a.config)
	}
	if err != nil {
		return c.explainStream(f, err)
	}
	c.consuming.Add(1)
	defer c.consuming.Add(-1)
	r := &consumption{client: c, js: js, feed: f, sink: sink, freed: make(chan struct{}, 1), held: map[jetstream.Msg]bool{}}
	r.ackWait = max(slices.Min(append(slices.Clone(a.config.BackOff), a.config.AckWait)), 4*minWindow)
	working, stop := context.WithCancel(context.WithoutCancel(ctx))
	var progress, work sync.WaitGroup
	defer progress.Wait()
	defer stop()
	progress.Go(func() { r.reportProgress(working) })

	ctx, cancel := context.WithCancel(ctx)
	received := make(chan jetstream.Msg)
	work.Go(func() { r.batch(ctx, received, &work) })
	err = r.pull(ctx, a, received)
	cancel()
	close(received)
	work.Wait()
	_ = js.Conn().FlushTimeout(dialTimeout) // a lost acknowledgment repeats its message
	last, cancel := context.WithTimeout(working, storeTimeout)
	defer cancel()
	_, _ = c.attach(last, js, f, sink, false) // for the checkpoint
	return c.explainStream(f, err)
}

// pull asks for messages while this node has room. It takes all that arrive at once, because the
// server would repeat those whose progress is not reported. It outlasts the server's failures,
// since giving back the messages that it holds would use up their attempts.
func (r *consumption) pull(ctx context.Context, a *attachment, to chan<- jetstream.Msg) error {
	for failures := 0; ctx.Err() == nil; {
		var err error
		if failures > 0 || a.stale(r.js) {
			a, err = r.client.attach(ctx, r.js, r.feed, r.sink, true)
		}
		if err == nil {
			err = r.pullOnce(ctx, a, to)
		}
		switch {
		case ctx.Err() != nil:
		case r.js.Conn().IsClosed():
			return nats.ErrConnectionClosed
		case err != nil:
			failures++
			if failures > 1 { // one may be an election, or a deleted consumer
				r.sink.Report("", r.client.explainStream(r.feed, err))
			}
			backoff.Sleep(ctx, backoff.Jitter(backoff.Exponential(pullWait/10, watchInterval, failures)))
		default:
			failures = 0
			r.sink.Report("", nil)
		}
	}
	return nil
}

// pullOnce makes one request within the consumer's limits, or waits a moment for room.
func (r *consumption) pullOnce(ctx context.Context, a *attachment, to chan<- jetstream.Msg) error {
	room := min(r.room(a.maxMessage), cmp.Or(a.config.MaxRequestBatch, maxPull), maxPull)
	if room <= 0 {
		select {
		case <-r.freed:
		case <-time.After(pullWait): // the policy may have changed
		case <-ctx.Done():
		}
		return nil
	}
	pulled, err := a.Fetch(room, jetstream.FetchMaxWait(min(cmp.Or(a.config.MaxRequestExpires, pullWait), pullWait)))
	if err != nil {
		return err
	}
	for m := range pulled.Messages() {
		if ctx.Err() != nil && !r.sink.Policy().Serve {
			_ = giveBack(m) // otherwise ackWait returns it
			continue
		}
		r.mu.Lock()
		r.held[m] = true
		r.bytes = r.bytes + weight(m)
		r.mu.Unlock()
		to <- m
	}
	return pulled.Error()
}

// room returns how many more messages this node may take, if each has the given size.
func (r *consumption) room(size int) int {
	policy := r.sink.Policy()
	share := max(policy.MaxInFlight/policy.Nodes, policy.Batch, 1)
	if policy.Slots >= 0 { // a job runs on the node that takes it
		share = policy.Slots
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	free := maxHeld/int(max(r.client.consuming.Load(), 2)) - r.bytes
	return min(share-len(r.held), (free+size-1)/size)
}

func weight(m jetstream.Msg) int {
	return overhead + (&nats.Msg{Header: m.Headers(), Data: m.Data()}).Size()
}

// giveBack returns a message once the pulls of the consumers that are ending have closed. It
// would otherwise bounce between them, and each delivery counts as an attempt.
func giveBack(m jetstream.Msg) error { return m.NakWithDelay(2 * pullWait) }

// batch groups messages by the trigger's size and window, and processes each group in work.
func (r *consumption) batch(ctx context.Context, received <-chan jetstream.Msg, work *sync.WaitGroup) {
	start := func(batch ...jetstream.Msg) { work.Go(func() { r.process(ctx, batch) }) }
	for first := range received {
		policy := r.sink.Policy()
		batch := []jetstream.Msg{first}
		bytes := weight(first)
		window := time.After(max(policy.Window, minWindow))
		for filling := !repeated(first); filling && len(batch) < policy.Batch; {
			select {
			case m, ok := <-received:
				switch filling = ok; {
				case !ok:
				case repeated(m):
					start(m)
				case bytes+weight(m) > connector.MaxBatchBytes:
					start(batch...)
					batch = []jetstream.Msg{m}
					bytes = weight(m)
				default:
					batch = append(batch, m)
					bytes = bytes + weight(m)
				}
			case <-window:
				filling = false
			}
		}
		start(batch...)
	}
}

// repeated reports whether m was delivered before. It gets a call of its own, so it need not wait for others.
func repeated(m jetstream.Msg) bool {
	meta, err := m.Metadata()
	return err == nil && meta.NumDelivered > 1
}

// process settles a batch. JetStream counts every delivery, so a message whose call did not
// start waits here instead of going back.
func (r *consumption) process(ctx context.Context, batch []jetstream.Msg) {
	reasons := map[jetstream.Msg]string{} // why a call did not start
	for began := time.Now(); len(batch) > 0; {
		w := &events.Work{Queue: r.feed.StoredName()}
		exclusive := r.sink.Policy().Exclusive
		revoked := context.Background()
		stop := func() {}
		if exclusive {
			revoked, stop = r.fence(batch[0])
		}
		for _, m := range batch {
			d := delivery(r.feed, m)
			if attempts := attemptsOf(r.feed.Trigger.GetRetry()); d.Lease.Attempt <= attempts+spareDeliveries {
				d.Lease.Attempt = min(d.Lease.Attempt, attempts)
			}
			d.Lease.Exclusive = exclusive
			d.LastReason = reasons[m]
			d.AgeMs += time.Since(began).Milliseconds()
			w.Tasks = append(w.Tasks, &events.Task{Delivery: d, Revoked: revoked})
		}
		verdicts, err := r.sink.Process(w)
		stop()
		r.sink.Report("dead letters", err)
		if err != nil {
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
				again = append(again, m)
				wait = max(wait, delay)
				reasons[m] = cmp.Or(verdicts[i].GetReason(), reasons[m])
			default:
				if revoked.Err() != nil { // another node may have it by now
					r.release(m, func() error { return nil })
				} else {
					again = append(again, m)
					wait = max(wait, ackWait)
				}
			}
		}
		batch = again
		if len(batch) > 0 && !backoff.Sleep(ctx, wait) {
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
	grace := r.ackWait * 2 / 3
	revoked, revoke := context.WithCancelCause(context.Background())
	timer := time.AfterFunc(grace, func() { revoke(events.ErrLeaseLost) })
	ctx, cancel := context.WithCancel(revoked)
	var renewing sync.WaitGroup
	renewing.Go(func() {
		for backoff.Sleep(ctx, r.ackWait/8) {
			attempt, cancel := context.WithTimeout(ctx, r.ackWait/4)
			sent := time.Now()
			if _, err := r.js.Conn().RequestWithContext(attempt, m.Reply(), []byte("+WPI")); err == nil {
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
	for backoff.Sleep(ctx, r.ackWait/4) {
		r.mu.Lock() // a report after the answer would replace a retry's delay
		for m := range r.held {
			_ = m.InProgress()
		}
		r.mu.Unlock()
	}
}
