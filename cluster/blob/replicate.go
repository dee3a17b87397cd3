package blob

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/throughput"
)

const (
	// hedgeAfter is how long a write stands still before it tries another owner as well. It then waits twice as long.
	hedgeAfter = 2 * time.Second
	// attempts limits how often each node may fail a write. A patient one goes on until nothing has moved for patientFor.
	attempts, patientFor = 3, 90 * time.Second
	// busyFor is how long a write that stands still keeps asking a busy owner. Some writers have no deadline.
	busyFor = 10 * time.Minute
	// yieldAfter is how long a write stands still before it passes its turn on.
	yieldAfter = 5 * time.Second
	// maxLate limits the writes that go on copying after they have returned. Repair completes the others.
	maxLate = 32
	// A node replicates largeTurns blobs above largeBlob bytes at once, and smallTurns others. More would
	// only share the same link, and all end late.
	largeBlob, largeTurns, smallTurns = 1 << 20, 4, 32
)

// chain makes the replicas of one write, one after the other. The writer sends only the first. Each
// further owner reads from the one before, as in chain replication (van Renesse and Schneider, OSDI 2004),
// except that the writer directs every step, and so can go around a node. One goroutine at a time runs it.
type chain struct {
	store  *Store
	digest Digest
	size   int64
	// noSpace is why the writer has no replica, or nil.
	noSpace error
	patient bool
	// need is the number of replicas that the write waits for, and want the number that it makes.
	need, want int

	// ctx outlasts the caller's, and events carries the reports of the goroutines that it bounds.
	ctx    context.Context
	events chan func()

	// turn is nil unless the write holds a value in it.
	turn chan struct{}
	// waiting has the nodes that may still get a replica, in order of preference.
	waiting []string
	running []*hop
	holders []string
	// source is the node from which the next owner reads.
	source string
	// tries counts each node's hops that have made no replica, and failures those among them that were neither refused
	// as busy nor overtaken. causes has the last error of each node.
	tries, failures map[string]int
	causes          []error
	// patience is how long a hop may stand still before the next hedge. moved is when the write began, or last made progress.
	patience time.Duration
	moved    time.Time
	// checking means that Config.Quorum has been asked, and noQuorum is its answer.
	checking bool
	noQuorum error
}

// hop is a copy in progress.
type hop struct {
	to     string
	cancel context.CancelCauseFunc
	rates  *throughput.Table
	meter  *throughput.Meter
	// moved is when the hop began, or its arrived bytes last grew.
	arrived      int64
	began, moved time.Time
}

// errOvertaken ends a hop in favour of another.
var errOvertaken = errors.New("another owner is quicker")

// replicate returns once enough owners have d. The writer must be able to serve d until then.
// noSpace is nil if it has a replica itself.
func replicate(ctx context.Context, s *Store, d Digest, size int64, noSpace error) error {
	c := &chain{
		store: s, digest: d, size: size, noSpace: noSpace, patient: ctx.Value(patientKey{}) != nil, events: make(chan func()),
		waiting: s.aliveFirst(s.staying(d)), source: s.cfg.Self, tries: map[string]int{}, failures: map[string]int{}, patience: hedgeAfter,
	}
	if len(c.waiting) == 0 && !s.cfg.CacheOnly {
		c.waiting = []string{s.cfg.Self} // not yet a member: a cluster of one
	}
	c.need = s.durable(len(c.waiting))
	c.want = min(ownerCount, len(c.waiting))
	if ctx.Value(transientKey{}) != nil {
		c.want = c.need
	}
	var cancel context.CancelFunc
	c.ctx, cancel = context.WithCancel(s.flights.base)
	finish := func() {
		cancel()
		for _, h := range c.running {
			h.meter.End(time.Now())
		}
		s.late.Add(-1)
	}
	err := c.await(ctx)
	late := s.late.Add(1) <= maxLate && err == nil && len(c.holders) < c.want
	if !late || !s.flights.spawn(func() { c.run(c.ctx, c.want); finish() }) {
		finish()
	}
	return err
}

// await waits for the write's turn, and makes the replicas that it needs.
func (c *chain) await(ctx context.Context) error {
	turns := c.store.smallTurns
	if c.size > largeBlob {
		turns = c.store.largeTurns
	}
	select {
	case turns <- struct{}{}:
		c.turn = turns
		c.moved = time.Now()
		c.run(ctx, c.need)
		c.yield()
	case <-ctx.Done():
	}
	if len(c.holders) >= c.need {
		return nil
	}
	if c.noQuorum == nil && ctx.Err() == nil {
		c.noQuorum = c.store.cfg.Quorum(ctx)
	}
	if c.noQuorum != nil { // which says more than each node's error
		return fmt.Errorf("%w: %w", ErrNotDurable, c.noQuorum)
	}
	if c.ctx.Err() != nil {
		c.causes = append(c.causes, ErrClosed)
	}
	return &NotDurableError{Digest: c.digest, Have: len(c.holders), Need: c.need, Causes: append(c.causes, ctx.Err())}
}

// yield passes the write's turn on.
func (c *chain) yield() {
	if c.turn != nil {
		<-c.turn
		c.turn = nil
	}
}

// run returns when there are so many replicas, no more can be made, or ctx is done.
func (c *chain) run(ctx context.Context, replicas int) {
	tick := time.NewTicker(hedgeAfter / 8)
	defer tick.Stop()
	for c.countSelf(); len(c.holders) < replicas; c.countSelf() {
		urgent := len(c.holders) < c.need
		if len(c.running) == 0 && !c.begin(urgent) {
			return
		}
		if c.noQuorum != nil && urgent {
			return
		}
		if urgent && !slices.ContainsFunc(c.running, c.moves) {
			c.hedge()
		}
		select {
		case apply := <-c.events:
			apply()
		case <-tick.C:
			if time.Since(c.moved) > yieldAfter {
				c.yield()
			}
			for _, h := range c.running {
				if time.Since(h.moved) > 2*c.store.cfg.StallTimeout { // the owner first tries to resume
					h.cancel(errStalled)
				}
			}
		case <-ctx.Done():
			return
		case <-c.ctx.Done():
			return
		}
	}
}

// moves reports whether a hop has lately begun, or made progress.
func (c *chain) moves(h *hop) bool { return time.Since(h.moved) < c.patience }

// owners returns the waiting nodes that the write would fill if it made all replicas.
func (c *chain) owners() []string {
	return c.waiting[:min(len(c.waiting), max(ownerCount-len(c.holders)-len(c.running), 1))]
}

// countSelf counts the writer's own replica, once the writer is one of the owners.
func (c *chain) countSelf() {
	i := slices.Index(c.owners(), c.store.cfg.Self)
	filled := len(c.holders)+len(c.running) >= ownerCount && slices.ContainsFunc(c.running, c.moves)
	if i < 0 || filled {
		return
	}
	c.waiting = slices.Delete(c.waiting, i, i+1)
	if c.noSpace != nil {
		c.causes = append(c.causes, c.noSpace)
		return
	}
	c.holders = append(c.holders, c.store.cfg.Self)
}

// choices returns the best owners for the next hop: those that are up, do not keep failing, and are in a zone without a replica.
func (c *chain) choices() []string {
	member := c.store.cfg.Member
	best := c.owners()
	for _, worse := range []func(string) bool{
		func(node string) bool { return !member(node).Alive },
		func(node string) bool { return c.failures[node] >= attempts }, // only a patient write still asks it
		func(node string) bool {
			return slices.ContainsFunc(c.holders, func(holder string) bool { return member(holder).Zone == member(node).Zone })
		},
	} {
		if better := slices.DeleteFunc(slices.Clone(best), worse); len(better) > 0 {
			best = better
		}
	}
	return best
}

// begin starts a hop, and reports whether there was a node for it. Only an urgent one goes to a node that seems to be down.
func (c *chain) begin(urgent bool) bool {
	s := c.store
	choices := c.choices()
	if len(choices) == 0 || !urgent && s.liveRank(choices[0]) > 0 {
		return false
	}
	from := c.source
	h := &hop{rates: &s.relays}
	if from == s.cfg.Self {
		h.rates = &s.sends
	}
	h.to = choices[h.rates.Choose(choices, time.Now())]
	c.waiting = slices.DeleteFunc(c.waiting, func(node string) bool { return node == h.to })
	var pause time.Duration
	if n := c.tries[h.to]; n > 0 {
		pause = backoff.Delay(50*time.Millisecond, 3*time.Second, n)
	}
	h.moved = time.Now().Add(pause)
	h.began = h.moved
	h.meter = h.rates.Begin(h.to, h.moved)
	var ctx context.Context
	ctx, h.cancel = context.WithCancelCause(c.ctx)
	c.running = append(c.running, h)
	return s.flights.spawn(func() {
		backoff.Sleep(ctx, pause)
		err := s.cfg.Transport.Copy(ctx, h.to, c.digest, from, func(arrived int64) { c.report(func() { c.advance(h, arrived) }) })
		if err != nil && ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		c.report(func() { c.ended(h, err) })
	})
}

// report hands an event to the goroutine that runs the chain.
func (c *chain) report(apply func()) {
	select {
	case c.events <- apply:
	case <-c.ctx.Done():
	}
}

// hedge tries another owner beside those that stand still. It reads from the writer, because the source may be at fault.
// On a link that is merely full this costs little: of two hops that move, one ends at once.
func (c *chain) hedge() {
	if !c.checking && !c.patient {
		c.checking = c.store.flights.spawn(func() {
			err := c.store.cfg.Quorum(c.ctx)
			backoff.Sleep(c.ctx, hedgeAfter/8)
			c.report(func() {
				c.checking = false
				if time.Since(c.moved) >= hedgeAfter {
					c.noQuorum = err
				}
			})
		})
	}
	if len(c.waiting) == 0 {
		return
	}
	for _, h := range c.running {
		h.rates.Stalled(h.to, time.Now())
	}
	c.source = c.store.cfg.Self
	c.patience *= 2
	c.begin(true)
}

// advance records a hop's progress.
func (c *chain) advance(h *hop, arrived int64) {
	if arrived <= h.arrived || arrived > c.size {
		return
	}
	now := time.Now()
	lengthy := h.meter.Add(arrived-h.arrived, c.size-arrived, h.moved, now)
	h.arrived = arrived
	h.moved = now
	c.moved = now
	for _, other := range c.running {
		if other != h && other.arrived >= arrived && other.moved.After(h.began) && c.moves(other) {
			h.cancel(errOvertaken)
		} else if other != h && other.arrived < arrived {
			other.cancel(errOvertaken)
		}
	}
	// Another owner would begin anew, so it must be known to be quicker.
	quicker := func(node string) bool {
		outruns, known := h.rates.Outruns(node, h.to, now)
		return outruns && known && c.store.liveRank(node) == 0
	}
	dispensable := len(c.holders) < c.need && c.need < ownerCount
	early := 2*arrived < c.size && c.tries[h.to] == 0
	if lengthy && dispensable && early && slices.ContainsFunc(c.owners(), quicker) {
		h.cancel(errOvertaken)
	}
}

// ended records a hop's result.
func (c *chain) ended(h *hop, err error) {
	s := c.store
	h.cancel(nil)
	c.running = slices.DeleteFunc(c.running, func(other *hop) bool { return other == h })
	if err == nil {
		h.meter.Add(c.size-h.arrived, 0, h.moved, time.Now())
	}
	h.meter.End(time.Now())
	if err == nil {
		s.noteSent(c.digest, h.to)
		c.holders = append(c.holders, h.to)
		c.source = h.to
		c.patience = hedgeAfter
		c.moved = time.Now()
		return
	}
	c.tries[h.to]++
	if !errors.Is(err, errOvertaken) && !errors.Is(err, ErrBusy) {
		c.failures[h.to]++
	}
	outage := c.patient && time.Since(c.moved) < patientFor
	hopeful := c.failures[h.to] < attempts || outage && h.arrived == 0
	if errors.Is(err, ErrBusy) {
		hopeful = time.Since(c.moved) < busyFor
	}
	switch {
	case errors.Is(err, errOvertaken): // it is still an owner
		c.waiting = slices.Insert(c.waiting, 0, h.to)
	case hopeful && !isPermanent(err):
		c.waiting = s.aliveFirst(append(c.waiting, h.to))
		c.source = s.cfg.Self
	default:
		c.causes = append(c.causes, fmt.Errorf("node %s: %w", h.to, err))
	}
}

// isPermanent reports whether retrying on the same node is pointless.
func isPermanent(err error) bool {
	return errors.Is(err, ErrNoSpace) || errors.Is(err, errdefs.ErrTooLarge)
}
