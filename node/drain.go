package node

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/scheduler/assign"
)

const (
	// permanentDrainTimeout and ephemeralDrainTimeout are the defaults of Config.DrainTimeout. An
	// ephemeral node must be gone within a spot instance's 30 s, and these steps follow its timeout:
	//
	//	11 s  to stop an ordered call on an unreachable node (8 s) and to hand it back (3 s);
	//	      meanwhile, 5 s for instances and shares, and 5 s for the API's last responses
	//	 2 s  to report usage
	//	 4 s  to leave gossip and the cluster
	//	 2 s  to export traces
	permanentDrainTimeout, ephemeralDrainTimeout = 30 * time.Second, 8 * time.Second
	// handOverTimeout is how long an idle, stopping node waits for the rest of the cluster. It allows for an election.
	handOverTimeout = 5 * time.Second
	// drainPoll is how often a stopping node checks its progress.
	drainPoll = 10 * time.Millisecond
)

// drainTimeout returns Config.DrainTimeout, or the default for this kind of node.
func (n *Node) drainTimeout() time.Duration {
	if n.cluster.Ephemeral() {
		return cmp.Or(n.cfg.DrainTimeout, ephemeralDrainTimeout)
	}
	return cmp.Or(n.cfg.DrainTimeout, permanentDrainTimeout)
}

// giveNotice goes on serving until other nodes are warm and load balancers have noticed the stop.
// It returns how long running calls may take after that.
func (n *Node) giveNotice() time.Duration {
	began := time.Now()
	watched := n.api.AnnounceStop()
	if n.cluster.Ephemeral() {
		n.dispatch.Drain() // an event that began now might not finish
		n.connected.Manager.Drain()
	}
	n.keeper.HandOver(context.Background())
	if watched && n.cfg.ShutdownDelay > 0 {
		n.log.Info().Stringer("delay", n.cfg.ShutdownDelay).Msg("waiting for load balancers to notice")
		<-time.After(n.cfg.ShutdownDelay - time.Since(began)) // sleeps for the whole delay, whatever happens
	}
	timeout := n.drainTimeout()
	if n.cluster.Ephemeral() { // its machine's time runs from the signal, but the last calls need some too
		return max(timeout-time.Since(began), timeout/3)
	}
	return timeout
}

// abandon refuses new work on a node that is no longer a member. Its calls cannot commit anything,
// and other nodes have its events and its shares, so it waits for nothing.
func (n *Node) abandon() {
	n.api.Drain()
	n.dispatch.Drain()
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	n.durable.Drain(ended)
}

// drain refuses new work where it enters, and waits until the accepted work is done and other
// nodes have taken over. If calls outlast the timeout, it calls interrupt, which must hand back
// their events. See cluster/DESIGN.md.
func (n *Node) drain(timeout time.Duration, interrupt func()) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	n.api.Drain()
	if n.runsExecutionsAlone() {
		n.awaitClients(ctx)
	}
	n.dispatch.Drain()
	n.durable.Yield()
	n.connected.Manager.Drain()
	n.cluster.AnnounceStop(ctx)
	if jobs := n.dispatch.Jobs(); len(jobs) > 0 {
		n.log.Info().Strs("jobs", jobs).Stringer("timeout", timeout).Msg("waiting for jobs; those that outlast --drain-timeout are stopped and start again elsewhere")
	}
	// The executor and the link stay open meanwhile, because a running call may need another to finish.
	for n.exec.Running()+n.path.Entered() > 0 && backoff.Sleep(ctx, drainPoll) {
	}
	n.link.Drain(true)
	var stopping sync.WaitGroup
	defer stopping.Wait()
	if err := n.exec.Drain(ctx); err != nil {
		// Continue the shutdown. The remaining calls die with their instances.
		n.log.Warn().Err(err).Msg("calls or instances were still running at the end of the drain timeout")
		stopping.Go(n.awaitInstances)
	}
	n.dispatch.AwaitCalls(ctx)
	n.connected.Manager.AwaitDrain(ctx)
	if ctx.Err() != nil {
		interrupt()
	}
	n.handOver()
}

// awaitInstances gives idle instances their stop timeout, although calls have used up the drain timeout.
func (n *Node) awaitInstances() {
	timeout := n.drainTimeout()
	if n.cluster.Ephemeral() {
		timeout = min(timeout, handOverTimeout) // it waits that long for the cluster anyway
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if err := n.exec.Drain(ctx); err != nil {
		n.log.Warn().Err(err).Msg("killing instances before the end of their stop timeout; raise --drain-timeout")
	}
}

// runsExecutionsAlone reports whether a call could wait for a durable execution that no other node would run.
func (n *Node) runsExecutionsAlone() bool {
	stays := func(p cluster.Peer) bool { return !p.Self && p.Alive && !p.Draining }
	if slices.ContainsFunc(n.cluster.Peers(), stays) {
		return false
	}
	for _, f := range n.cluster.View().StoredFunctions("") {
		for _, v := range f.Versions {
			if v.Config.GetDurable() {
				return true
			}
		}
	}
	return false
}

// awaitClients waits for the calls of clients while the node still takes events, which drive
// executions. It leaves half of the drain timeout for those events.
func (n *Node) awaitClients(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, n.drainTimeout()/2)
	defer cancel()
	for n.path.Awaited() > 0 && backoff.Sleep(ctx, drainPoll) {
	}
}

// handOver waits until the peers have their answers and this node's shares have moved, which may need
// its vote and its confirmation. Meanwhile other nodes can finish the durable executions
// that its callers are waiting for.
func (n *Node) handOver() {
	ctx, cancel := context.WithTimeout(context.Background(), handOverTimeout)
	defer cancel()
	defer n.durable.Drain(ctx)
	n.link.AwaitCallers(ctx)
	for !assign.HandedOver(n.cluster.View(), n.cluster, n.cluster.ID()) {
		if !backoff.Sleep(ctx, drainPoll) {
			n.log.Warn().Msg("stopping before the leader has moved this node's shares")
			return
		}
	}
}
