package assign

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/wake"
)

const (
	// tick is how often the loop checks for unreachable nodes.
	tick = time.Second
	// debounce coalesces a burst of changes, such as several nodes joining, into one
	// plan.
	debounce = 50 * time.Millisecond
	// proposeTimeout is longer than an election. A lost proposal is planned again.
	proposeTimeout = 5 * time.Second
	// backoffMax caps the backoff after failed proposals.
	backoffMax = 10 * time.Second
)

// Cluster is the part of the control plane that the loop uses. It must be safe for
// concurrent use.
type Cluster interface {
	View() *state.View
	// Changed returns a channel that closes when a newer view appears.
	Changed() <-chan struct{}
	Propose(ctx context.Context, cmd *clusterpb.Command) (*clusterpb.Result, error)
	// Stopping reports whether a node has announced its stop and has not returned since.
	Stopping(state.NodeID) bool
}

// Config configures a Loop. Only Settled and Registerer are optional.
type Config struct {
	Cluster Cluster
	// Self is the node running the loop. It counts as reachable until it stops.
	Self state.NodeID
	// Contacts returns the local time at which this node last heard directly from each
	// member. It may omit members and must not block.
	Contacts func() map[state.NodeID]time.Time
	// Settled reports whether a node has confirmed releasing the share
	// taken from it at index since. If it is nil, the loop waits for the timeout.
	Settled func(fn state.FunctionKey, node state.NodeID, since state.Index) bool
	Logger  zerolog.Logger
	// Registerer registers the metrics. It may be nil.
	Registerer prometheus.Registerer
}

// Validate reports every missing field.
func (c Config) Validate() error {
	var errs errdefs.Problems
	errs.Check(c.Cluster != nil, "missing Cluster")
	errs.Check(c.Self != "", "missing Self")
	errs.Check(c.Contacts != nil, "missing Contacts")
	return errs.Err()
}

// Loop plans and proposes assignments while this node is the leader.
type Loop struct {
	cfg     Config
	log     zerolog.Logger
	metrics *metrics
	woken   chan struct{}
	// waiting is the latest waits.first, which is never modified. It is nil unless Run runs.
	waiting atomic.Pointer[map[wait]time.Time]
}

// New validates cfg and returns a Loop. Call Run to start it.
func New(cfg Config) (*Loop, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("assignment loop: %w", err)
	}
	m, err := newMetrics(cfg.Registerer)
	if err != nil {
		return nil, fmt.Errorf("assignment loop: register metrics: %w", err)
	}
	if cfg.Settled == nil {
		cfg.Settled = func(state.FunctionKey, state.NodeID, state.Index) bool { return false }
	}
	return &Loop{cfg: cfg, log: cfg.Logger.With().Str("component", "assign").Logger(), metrics: m, woken: make(chan struct{}, 1)}, nil
}

// Wake makes the loop check the members before its next tick. It does not block.
func (l *Loop) Wake() { wake.Up(l.woken) }

// Run plans until ctx is done, which should coincide with losing leadership. It may be
// called again afterward. A new leader has no contact history, so each run gives every
// member a 15s grace period.
func (l *Loop) Run(ctx context.Context) {
	r := &run{Loop: l, first: make(map[state.NodeID]time.Time), waits: waits{confirmed: l.cfg.Settled}}
	defer l.waiting.Store(nil)
	timer := time.NewTimer(tick)
	defer timer.Stop()
	failures := 0
	for ctx.Err() == nil {
		// Get the channel before the view, or a change in between would be missed.
		changed := l.cfg.Cluster.Changed()
		delay := tick
		began := time.Now()
		err := r.once(ctx)
		// Planning a large cluster takes tens of milliseconds. Limit it to a tenth of a
		// core under constant writes.
		rest := min(max(debounce, 9*time.Since(began)), tick)
		switch {
		case err == nil:
			failures = 0
		case ctx.Err() != nil:
			return
		default:
			failures++
			changed = nil
			delay = backoff.Delay(tick/5, backoffMax, failures-1)
			if failures == 1 {
				l.log.Warn().Err(err).Msg("failed to write assignments, retrying")
			}
		}
		timer.Reset(delay)
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
			continue
		case <-changed:
		case <-l.woken:
		}
		if !backoff.Sleep(ctx, rest) {
			return
		}
	}
}

// errSkipped means that the state changed between planning and applying.
var errSkipped = errors.New("some assignments were stale when applied")

// run is the state of one term as leader. It is used by a single goroutine.
type run struct {
	*Loop
	// first records when this run first saw each member.
	first map[state.NodeID]time.Time
	waits waits
	// planned and unreachable are the inputs of the last completed plan. Planning is
	// skipped while they are unchanged.
	planned     *state.View
	unreachable []state.NodeID
	// windowed means that the plan depends on time windows and must be redone every
	// minute.
	windowed bool
	minute   time.Time
}

// once computes and proposes a plan if any input has changed.
func (r *run) once(ctx context.Context) error {
	view := r.cfg.Cluster.View()
	now := time.Now()
	live := r.liveness(view, now)
	unreachable := unreachableMembers(view, live, now)
	due := r.waits.observe(view, now)
	r.waiting.Store(new(r.waits.first))
	minute := now.Truncate(time.Minute)
	turned := r.windowed && !minute.Equal(r.minute)
	unchanged := view == r.planned && slices.Equal(unreachable, r.unreachable)
	if unchanged && !due && !turned {
		return nil
	}
	changes := Plan(view, live, now)
	reservations := PlanReservations(view, live, now, func(res *state.Reservation, p state.ReservedShare) bool {
		return r.waits.settled(res, p, now)
	})
	r.metrics.plans.Inc()
	for _, cmd := range append(Commands(changes), ReservationCommands(reservations)...) {
		if err := r.propose(ctx, cmd); err != nil {
			r.metrics.failures.Inc()
			return err
		}
	}
	if len(changes) > 0 {
		r.metrics.changes.Add(float64(len(changes)))
		r.log.Info().Int("changes", len(changes)).Uint64("index", uint64(view.Index())).Msg("assignments changed")
	}
	if len(reservations) > 0 {
		r.metrics.shares.Add(float64(len(reservations)))
		r.log.Info().Int("changes", len(reservations)).Uint64("index", uint64(view.Index())).Msg("shares of the concurrency limit changed")
	}
	r.planned = view
	r.unreachable = unreachable
	r.windowed = windowed(view)
	r.minute = minute
	return nil
}

// unreachableMembers returns the unreachable members, sorted by ID.
func unreachableMembers(view *state.View, live map[state.NodeID]Liveness, now time.Time) []state.NodeID {
	var ids []state.NodeID
	for _, m := range view.Members() {
		if now.Sub(live[m.ID].LastContact) >= UnreachableAfter {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

func (l *Loop) propose(ctx context.Context, cmd *clusterpb.Command) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	res, err := l.cfg.Cluster.Propose(ctx, cmd)
	if err != nil {
		return fmt.Errorf("propose assignments: %w", err)
	}
	if err := state.Refused(res); err != nil {
		return fmt.Errorf("propose assignments: %w", err)
	}
	if skipped := res.GetSkipped(); len(skipped) > 0 {
		return fmt.Errorf("%w: %d, the first is %s", errSkipped, len(skipped), skipped[0])
	}
	return nil
}

// liveness returns each member's last contact, which is no earlier than when this run
// first saw it. It forgets removed members.
func (r *run) liveness(view *state.View, now time.Time) map[state.NodeID]Liveness {
	contacts := r.cfg.Contacts()
	live := make(map[state.NodeID]Liveness, view.MemberCount())
	for _, m := range view.Members() {
		if _, ok := r.first[m.ID]; !ok {
			r.first[m.ID] = now
		}
		last := r.first[m.ID]
		if at := contacts[m.ID]; at.After(last) {
			last = at
		}
		if m.ID == r.cfg.Self {
			last = now
		}
		if r.cfg.Cluster.Stopping(m.ID) {
			last = time.Time{} // there is nothing to wait for
		}
		live[m.ID] = Liveness{LastContact: last}
	}
	for id := range r.first {
		if _, ok := live[id]; !ok {
			delete(r.first, id)
		}
	}
	return live
}

// metrics holds the loop's counters.
type metrics struct {
	plans, changes, shares, failures prometheus.Counter
}

func newMetrics(reg prometheus.Registerer) (*metrics, error) {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Namespace: "covey", Subsystem: "assign", Name: name, Help: help})
	}
	m := &metrics{
		plans:    counter("plans_total", "Plans computed while this node was the leader."),
		changes:  counter("changes_total", "Assignments written or deleted."),
		shares:   counter("reservation_changes_total", "Functions whose shares of the concurrency limit were changed."),
		failures: counter("failures_total", "Assignment proposals that failed or were stale."),
	}
	if reg == nil {
		return m, nil
	}
	for _, c := range []prometheus.Collector{m.plans, m.changes, m.shares, m.failures} {
		if err := reg.Register(c); err != nil {
			return nil, err
		}
	}
	return m, nil
}
