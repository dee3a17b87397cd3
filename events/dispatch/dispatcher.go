package dispatch

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
)

// Dispatcher works messages off on one node. Make it with New, work it with Run.
type Dispatcher struct {
	cfg     Config
	log     zerolog.Logger
	metrics *metrics
	slots   *slots
	// draining ends when this node takes no more work.
	draining context.Context
	drain    context.CancelFunc
}

// New wires a Dispatcher and registers its metrics.
func New(cfg Config) (*Dispatcher, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("configure dispatcher: %w", err)
	}
	d := &Dispatcher{cfg: cfg, log: cfg.Logger.With().Str("component", "dispatch").Logger(), slots: newPlaces(cfg.Places)}
	d.draining, d.drain = context.WithCancel(context.Background())
	m, err := newMetrics(cfg.Registerer, d.slots)
	if err != nil {
		return nil, fmt.Errorf("register dispatcher metrics: %w", err)
	}
	d.metrics = m
	return d, nil
}

// Drain has this node take no more work, for good. What waits for a free instance is
// handed back; what runs goes on.
func (d *Dispatcher) Drain() { d.drain() }

// Run takes and works off messages until ctx ends. Functions that still run then are
// stopped and their messages handed back, as attempts that failed. It returns once
// nothing is at work.
func (d *Dispatcher) Run(ctx context.Context) error {
	var jobs sync.WaitGroup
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
		works, err := d.cfg.Log.Lease(taking, &eventspb.LeaseRequest{
			Max: int32(free), Batches: batchesAtOnce, WaitMs: events.MaxWait.Milliseconds(),
		})
		for _, w := range works {
			d.slots.take(len(w.Tasks))
			jobs.Go(func() {
				defer d.slots.give(len(w.Tasks))
				d.work(ctx, w)
			})
		}
		if taking.Err() == nil {
			down.note(err, &d.log)
		}
		if err == nil {
			failures = 0
			continue
		}
		failures++
		if !backoff.Sleep(taking, again(failures)) {
			return nil
		}
	}
}

// batchesAtOnce bounds what one question gets, so that the nodes share a burst and none
// takes all of it along when it dies.
const batchesAtOnce = 32

// outageNoted is how long the event plane may be out of reach before it is logged: longer
// than an election and the start of a node.
const outageNoted = 10 * time.Second

// outage logs once that the event plane is out of reach, and once that it is back.
type outage struct {
	since time.Time // zero while all is well
	noted bool
}

func (o *outage) note(err error, log *zerolog.Logger) {
	switch {
	case err == nil && o.noted:
		log.Info().Msg("events are handed out again")
		fallthrough
	case err == nil:
		*o = outage{}
	case o.since.IsZero():
		o.since = time.Now()
	case !o.noted && time.Since(o.since) > outageNoted:
		o.noted = true
		log.Warn().Err(err).Msg("no events are handed out")
	}
}

// again is the pause before a request to the event plane is repeated for the n-th time.
func again(n uint32) time.Duration {
	r := Retry{Least: 100 * time.Millisecond, Most: 2 * time.Second}
	return r.pause(n)
}

// work runs one batch and settles it.
func (d *Dispatcher) work(ctx context.Context, w *events.Work) {
	kind, app, _, err := events.Split(w.Queue)
	if err != nil {
		kind = ""
	}
	if kind == events.KindSend {
		d.sendAll(ctx, app, w)
		return
	}
	j := &job{d: d, queue: w.Queue, kind: kind, tasks: w.Tasks, outcomes: make([]outcome, len(w.Tasks))}
	if j.rule = d.cfg.Rules(w.Queue); j.rule == nil {
		j.rule = &Rule{App: app, Retry: DefaultRetry()}
		j.all(outcome{kind: notStarted, reason: "this node does not know what the queue is for"})
	} else {
		j.run(ctx)
	}
	d.settle(ctx, j.queue, j.close(ctx))
}
