package dispatch

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/wake"
	"github.com/covey-dev/covey/internal/workers"
)

// Dispatcher processes messages on one node. Create it with New and start it with Run.
type Dispatcher struct {
	cfg      Config
	log      zerolog.Logger
	metrics  *metrics
	slots    *slots
	holdings holdings
	// jobs maps the call of each running job to its description.
	jobs sync.Map
	// calls counts the running calls and notifications.
	calls atomic.Int64
	// draining is done once this node stops accepting work.
	draining context.Context
	drain    context.CancelFunc
	pause    pause
}

// New creates a Dispatcher and registers its metrics.
func New(cfg Config) (*Dispatcher, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("configure dispatcher: %w", err)
	}
	d := &Dispatcher{cfg: cfg, log: cfg.Logger.With().Str("component", "dispatch").Logger(), slots: newSlots(cfg.Slots)}
	d.holdings.queues = map[string]*holding{}
	d.draining, d.drain = context.WithCancel(context.Background())
	m, err := newMetrics(cfg.Registerer, d.slots)
	if err != nil {
		return nil, fmt.Errorf("register dispatcher metrics: %w", err)
	}
	d.metrics = m
	return d, nil
}

// Drain permanently stops leasing messages. Messages that are waiting for an instance
// are released, and running calls continue.
func (d *Dispatcher) Drain() { d.drain() }

// AwaitCalls waits until no call or notification is running, or ctx is done. A forwarded call runs on
// another node, where it would go on if this one stopped, and its event would run twice.
func (d *Dispatcher) AwaitCalls(ctx context.Context) {
	for d.calls.Load() > 0 && backoff.Sleep(ctx, 10*time.Millisecond) {
	}
}

// Pause stops or resumes the leasing of messages. Those that are leased already are processed.
func (d *Dispatcher) Pause(on bool) { d.pause.set(on) }

// Busy reports whether the node holds leased messages, or is calling a function for a batch from [Dispatcher.Process].
func (d *Dispatcher) Busy() bool {
	d.slots.mu.Lock()
	defer d.slots.mu.Unlock()
	return d.slots.free < d.cfg.Slots || d.calls.Load() > 0
}

// Run leases and processes messages until ctx is done. It then cancels running calls,
// hands their messages back, and returns when nothing is in flight.
func (d *Dispatcher) Run(ctx context.Context) error {
	var jobs workers.Group
	defer jobs.Wait()
	defer d.drain()
	taking, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(d.draining, stop)()
	var down outage
	for failures := uint32(0); ; {
		free := d.slots.wait(taking)
		if free == 0 {
			return nil
		}
		leasing, cancel := d.pause.wait(taking)
		works, err := d.cfg.Log.Lease(leasing, d.leaseRequest(free))
		if leasing.Err() == nil {
			down.observe(err, &d.log)
		}
		cancel()
		for _, w := range works {
			if w.Wanted {
				d.holdings.handOver(holdKey(w))
				continue
			}
			n := slotsFor(w)
			d.slots.acquire(n)
			h := d.holdings.join(holdKey(w))
			work := d.prepare(w, h)
			jobs.Go(func() {
				defer h.leave()
				defer d.slots.release(n)
				work(ctx)
			})
		}
		if err == nil {
			failures = 0
			continue
		}
		failures++
		if !backoff.Sleep(taking, brokerBackoff(failures)) {
			return nil
		}
	}
}

// pause interrupts the leasing. Its zero value is not paused.
type pause struct {
	mu      sync.Mutex
	resumed chan struct{}      // nil unless paused
	cancel  context.CancelFunc // of the last request
}

func (p *pause) set(on bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case on && p.resumed == nil:
		p.resumed = make(chan struct{})
		if p.cancel != nil {
			p.cancel()
		}
	case !on && p.resumed != nil:
		close(p.resumed)
		p.resumed = nil
	}
}

// wait blocks during a pause, and returns a context that the next pause cancels.
func (p *pause) wait(ctx context.Context) (context.Context, context.CancelFunc) {
	leasing, cancel := context.WithCancel(ctx)
	p.mu.Lock()
	resumed := p.resumed
	p.cancel = cancel
	p.mu.Unlock()
	if resumed != nil {
		select {
		case <-resumed:
		case <-leasing.Done():
		}
	}
	return leasing, cancel
}

// batchesPerLease limits each lease request, so a burst is spread across nodes and one
// crash does not delay all of it.
const batchesPerLease = 32

// outageThreshold is how long the broker must be unreachable before that is logged. It
// exceeds the time for an election or a node start.
const outageThreshold = 10 * time.Second

// outage logs once when the broker becomes unreachable and once when it recovers.
type outage struct {
	since  time.Time // zero while the broker is reachable
	logged bool
}

func (o *outage) observe(err error, log *zerolog.Logger) {
	switch {
	case err == nil && o.logged:
		log.Info().Msg("event delivery resumed")
		fallthrough
	case err == nil:
		*o = outage{}
	case o.since.IsZero():
		o.since = time.Now()
	case !o.logged && time.Since(o.since) > outageThreshold:
		o.logged = true
		log.Warn().Err(err).Msg("cannot lease events from the broker")
	}
}

// brokerBackoff returns the delay before the nth retry of a broker request.
func brokerBackoff(n uint32) time.Duration {
	r := Retry{MinBackoff: 100 * time.Millisecond, MaxBackoff: 2 * time.Second}
	return r.delay(n)
}

// prepare tells a holding what a leased batch will need, and returns the function that runs and settles the batch.
func (d *Dispatcher) prepare(w *events.Work, h *holding) func(context.Context) {
	kind, app, _, _ := events.Split(w.Queue)
	if kind == events.KindSend {
		return func(ctx context.Context) { d.sendAll(ctx, app, w, h) }
	}
	if kind == events.KindSchedule {
		return func(ctx context.Context) {
			for _, t := range w.Tasks {
				d.cfg.RunSchedule(ctx, t)
			}
		}
	}
	if kind.Durable() {
		h.expect(w, durableCall(w.Tasks[0]))
		return func(ctx context.Context) { d.workDurable(ctx, w, h) }
	}
	b := d.newBatch(w, h, true)
	h.expect(w, b.typicalCall())
	return func(ctx context.Context) {
		b.run(ctx)
		defer b.end()
		defer b.room.release()
		b.callsEnded(b.responseBytes())
		b.finish(ctx)
	}
}

// slots counts how many more messages this node can lease. It is safe for concurrent
// use.
type slots struct {
	mu    sync.Mutex
	free  int           // guarded by mu; negative if a batch was larger than requested
	freed chan struct{} // capacity 1; signals that a slot was released
}

// slotBytes is how much of a message one slot covers. Payloads in the blob store count against
// Config.Budget instead.
const slotBytes = 16 << 10

func slotsFor(w *events.Work) (n int) {
	for _, t := range w.Tasks {
		n += 1 + proto.Size(t.GetMessage())/slotBytes
	}
	return n
}

func newSlots(n int) *slots { return &slots{free: n, freed: make(chan struct{}, 1)} }

// wait blocks until slots are free and returns their number. It returns 0 if ctx is
// done first.
func (s *slots) wait(ctx context.Context) int {
	for {
		s.mu.Lock()
		free := s.free
		s.mu.Unlock()
		if free > 0 {
			return free
		}
		select {
		case <-ctx.Done():
			return 0
		case <-s.freed:
		}
	}
}

func (s *slots) acquire(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free -= n
}

func (s *slots) release(n int) {
	s.acquire(-n)
	wake.Up(s.freed)
}

type metrics struct {
	settled *prometheus.CounterVec
	lost    *prometheus.CounterVec
}

func newMetrics(r prometheus.Registerer, p *slots) (*metrics, error) {
	m := &metrics{
		settled: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "covey_dispatch_settled_total", Help: "Messages settled by this node, by queue and verdict: done, retry, release or dead.",
		}, []string{"queue", "verdict"}),
		lost: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "covey_dispatch_lost_total", Help: "Messages whose lease was lost during processing on this node, by queue.",
		}, []string{"queue"}),
	}
	free := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "covey_dispatch_free_slots", Help: "Number of additional messages that this node can lease.",
	}, func() float64 {
		p.mu.Lock()
		defer p.mu.Unlock()
		return float64(p.free)
	})
	return m, errors.Join(r.Register(m.settled), r.Register(m.lost), r.Register(free))
}

// verdictCounts counts messages by their verdict.
type verdictCounts [eventspb.Verdict_VERDICT_DEAD + 1]float64

func (m *metrics) countSettled(queue string, counts *verdictCounts) {
	for verdict, n := range counts {
		if n > 0 {
			m.settled.WithLabelValues(events.Plain(queue), verdictName(eventspb.Verdict(verdict))).Add(n)
		}
	}
}

func verdictName(v eventspb.Verdict) string {
	switch v {
	case eventspb.Verdict_VERDICT_DONE:
		return "done"
	case eventspb.Verdict_VERDICT_RETRY:
		return "retry"
	case eventspb.Verdict_VERDICT_RELEASE:
		return "release"
	default:
		return "dead"
	}
}
