package node

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/nodepb"
)

const (
	// pingInterval is how often the leader pings each member. A node loses its shares
	// after 15 s without a response, which allows for a few lost pings.
	pingInterval   = 3 * time.Second
	contactTimeout = 3 * time.Second
	// maxConcurrentPings limits the pings in flight.
	maxConcurrentPings = 32
)

// lead runs while this node leads the control group. It plans assignments, fires
// schedules and syncs subscriptions. The planner relies on direct pings rather than
// gossip.
func (n *Node) lead(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { n.pingLoop(ctx) })
	wg.Go(func() { n.fireSchedules(ctx) })
	wg.Go(func() { n.followTriggers(ctx) })
	wg.Go(func() { n.scanner.Watch(ctx, n.cluster, n.services.publisher) })
	wg.Go(func() { n.connected.Manager.Lead(ctx) })
	wg.Go(func() { n.watchBudgets(ctx) })
	n.planner.Run(ctx)
}

// contacts records each member's latest response to the leader's pings. It is safe for
// concurrent use.
type contacts struct {
	mu   sync.Mutex
	last map[state.NodeID]time.Time // guarded by mu
	// settled holds the shares of reserved concurrency that each node last reported as
	// released.
	settled map[state.NodeID][]settledShare // guarded by mu
}

// hasReleased reports whether a node has released a share. It implements
// assign.Config.Settled.
func (c *contacts) hasReleased(fn state.FunctionKey, id state.NodeID, since state.Index) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Contains(c.settled[id], settledShare{fn, since})
}

// setReleased records the shares that a node has released.
func (c *contacts) setReleased(id state.NodeID, settled []settledShare) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.settled == nil {
		c.settled = map[state.NodeID][]settledShare{}
	}
	if c.settled[id] = settled; len(settled) == 0 {
		delete(c.settled, id)
	}
}

func (c *contacts) heard(id state.NodeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last == nil {
		c.last = map[state.NodeID]time.Time{}
	}
	c.last[id] = time.Now()
}

func (c *contacts) snapshot() map[state.NodeID]time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.last)
}

// pingLoop pings every member in rounds until ctx is done.
func (n *Node) pingLoop(ctx context.Context) {
	tick := time.NewTicker(pingInterval)
	defer tick.Stop()
	for {
		var wg sync.WaitGroup
		slots := make(chan struct{}, maxConcurrentPings) // bounds the goroutines below
		for _, m := range n.cluster.View().Members() {
			if m.ID == n.cluster.ID() {
				n.contacts.setReleased(m.ID, n.settledShares())
				continue
			}
			slots <- struct{}{}
			wg.Go(func() {
				defer func() { <-slots }()
				n.contact(ctx, m.ID)
			})
		}
		wg.Wait()
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (n *Node) contact(ctx context.Context, id state.NodeID) {
	ctx, cancel := context.WithTimeout(ctx, contactTimeout)
	defer cancel()
	conn, err := n.cluster.Conn(ctx, id)
	if err != nil {
		return
	}
	// Any error counts as no response. The planner decides when a node is unreachable.
	reply, err := nodepb.NewQueryClient(conn).Ping(ctx, &nodepb.PingRequest{})
	if err != nil {
		return
	}
	n.contacts.heard(id)
	var settled []settledShare
	for _, s := range reply.GetSettled() {
		fn := state.FunctionKey{App: state.AppName(s.GetApp()), Name: state.FunctionName(s.GetFunction())}
		settled = append(settled, settledShare{fn, state.Index(s.GetSince())})
	}
	n.contacts.setReleased(id, settled)
}
