package assign

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
)

const (
	// pingInterval is how often the leader pings each member. A node loses its shares
	// after 15 s without a response, which allows for a few lost pings.
	pingInterval   = 3 * time.Second
	contactTimeout = 3 * time.Second
	// releasePing replaces it for a draining node that is releasing a share, because calls wait for that.
	releasePing = 100 * time.Millisecond
)

// Contacts records each member's latest response to the leader's pings. The planner relies on
// them rather than on gossip. It is safe for concurrent use.
type Contacts struct {
	cluster *cluster.Cluster
	ping    *query.Query[struct{}, []settledShare]

	mu   sync.Mutex
	last map[state.NodeID]time.Time // guarded by mu
	// settled holds the shares of concurrency limits that each node last reported as
	// released.
	settled map[state.NodeID][]settledShare // guarded by mu
}

// NewContacts answers the leader's pings with the shares that lease has released. Call it
// before the cluster runs.
func NewContacts(lease *Lease) *Contacts {
	answer := func(context.Context, struct{}) ([]settledShare, error) { return lease.settled(), nil }
	return &Contacts{
		cluster: lease.cluster, ping: query.New(lease.cluster, "Ping", query.Voter, contactTimeout, answer),
		last: map[state.NodeID]time.Time{}, settled: map[state.NodeID][]settledShare{},
	}
}

// HasReleased reports whether a node has released a share. It implements
// [Config.Settled].
func (c *Contacts) HasReleased(fn state.FunctionKey, id state.NodeID, since state.Index) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Contains(c.settled[id], settledShare{fn, since})
}

// heard records a node's response, with the shares that it has released.
func (c *Contacts) heard(id state.NodeID, settled []settledShare) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last[id] = time.Now()
	c.settled[id] = settled
}

// Snapshot implements [Config.Contacts].
func (c *Contacts) Snapshot() map[state.NodeID]time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.last)
}

// Run pings every member in rounds until ctx is done. It calls released when a draining node may have
// confirmed the release of a share.
func (c *Contacts) Run(ctx context.Context, released func()) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { c.followReleases(ctx, released) })
	tick := time.NewTicker(pingInterval)
	defer tick.Stop()
	for {
		c.pingAll(ctx, c.cluster.View().Members())
		c.forgetRemoved(c.cluster.View())
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// followReleases pings the draining nodes that are releasing shares, until ctx is done.
func (c *Contacts) followReleases(ctx context.Context, pinged func()) {
	for backoff.Sleep(ctx, releasePing) {
		changed := c.cluster.Changed()
		view := c.cluster.View()
		releasing := slices.DeleteFunc(view.Members(), func(m *state.Member) bool {
			releases := func(r *state.Reservation) bool { return r.Of(m.ID).Releasing > 0 }
			return !c.cluster.Draining(m.ID) || !c.cluster.Alive(m.ID) || !slices.ContainsFunc(view.Reservations(), releases)
		})
		if len(releasing) == 0 {
			backoff.SleepOrWake(ctx, pingInterval, changed)
			continue
		}
		c.pingAll(ctx, releasing)
		pinged()
	}
}

func (c *Contacts) forgetRemoved(view *state.View) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id := range c.last {
		if view.Member(id) == nil {
			delete(c.last, id)
			delete(c.settled, id)
		}
	}
}

// pingAll pings the members at once. In batches, the timeouts of a hundred vanished nodes would make the others seem unreachable.
func (c *Contacts) pingAll(ctx context.Context, members []*state.Member) {
	var wg sync.WaitGroup
	for _, m := range members {
		wg.Go(func() {
			// Any error counts as no response. The planner decides when a node is unreachable.
			if settled, err := c.ping.Ask(ctx, m.ID, struct{}{}); err == nil {
				c.heard(m.ID, settled)
			}
		})
	}
	wg.Wait()
}
