package node

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/scheduler/assign"
)

const (
	// leaseEvery is the interval between renewals. Several fit into one lease, so it
	// survives an election or a lost response.
	leaseEvery   = 2 * time.Second
	leaseTimeout = 3 * time.Second
)

// errNoLease refuses a call with reserved concurrency on a node whose shares may be
// stale.
var errNoLease = fmt.Errorf("this node has not heard from the cluster's leader for %v, and the function has reserved concurrency: %w",
	assign.ReserveLease, plugins.ErrNotStarted)

// lease tracks how long this node may rely on its shares of reserved concurrency. Each
// renewal confirms that the local view includes everything that the leader had
// committed. It uses only the monotonic clock and is safe for concurrent use.
type lease struct {
	// since returns the monotonic time since some fixed moment.
	since func() time.Duration
	until atomic.Int64
}

func newLease() *lease {
	began := time.Now()
	return &lease{since: func() time.Duration { return time.Since(began) }}
}

// renew extends the lease, counting from before the request rather than from the
// response.
func (l *lease) renew(ask func() error) error {
	asked := l.since()
	if err := ask(); err != nil {
		return err
	}
	until := int64(asked + assign.ReserveLease)
	for old := l.until.Load(); old < until && !l.until.CompareAndSwap(old, until); {
		old = l.until.Load()
	}
	return nil
}

func (l *lease) valid() bool { return int64(l.since()) < l.until.Load() }

func (l *lease) renewedWithin(d time.Duration) bool {
	until := time.Duration(l.until.Load())
	return until > 0 && l.since() < until-assign.ReserveLease+d
}

// renewLeaseLoop renews the lease until ctx is done.
func (n *Node) renewLeaseLoop(ctx context.Context) error {
	tick := time.NewTicker(leaseEvery)
	defer tick.Stop()
	held := true
	for {
		err := n.lease.renew(func() error {
			ctx, cancel := context.WithTimeout(ctx, leaseTimeout)
			defer cancel()
			_, err := n.cluster.Consistent(ctx)
			return err
		})
		if valid := n.lease.valid(); valid != held && ctx.Err() == nil {
			held = valid
			if valid {
				n.log.Info().Msg("contact with the leader restored: calls with reserved concurrency resume")
			} else {
				n.log.Warn().Err(err).Msg("lost contact with the leader: refusing calls with reserved concurrency")
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// maxStaleness is how long a node that has lost the leader still trusts its copy of the
// tokens for management requests.
const maxStaleness = 30 * time.Second

// checkFresh implements api.Config.Fresh.
func (n *Node) checkFresh(ctx context.Context) error {
	if n.lease.renewedWithin(maxStaleness) {
		return nil
	}
	if _, err := (control{n.cluster}).Consistent(ctx); err != nil {
		return fmt.Errorf("this node cannot tell whether the token was revoked; use another node, or run the command as root on this one: %w", err)
	}
	return nil
}

// reservedShare implements executor.Config.Share. It checks the lease before reading
// the view, so the view is at least as new as the one that the lease confirmed.
func (n *Node) reservedShare(app, function string) (int, error) {
	if !n.lease.valid() {
		return 0, errNoLease
	}
	key := state.FunctionKey{App: state.AppName(app), Name: state.FunctionName(function)}
	return n.cluster.View().Reservation(key).Place(n.cluster.ID()).Share, nil
}

// settledShares returns the shares that this node has finished releasing: its running
// calls fit the reduced share. It reads the view before counting, so later calls are
// admitted under this view or a newer one.
func (n *Node) settledShares() []settledShare {
	var settled []settledShare
	for _, r := range n.cluster.View().Reservations() {
		p := r.Place(n.cluster.ID())
		if p.Releasing > 0 && n.exec.Reserved(string(r.Function.App), string(r.Function.Name)) <= p.Share {
			settled = append(settled, settledShare{r.Function, p.Since})
		}
	}
	return settled
}

// settledShare states that a node no longer uses the share that it had before a log
// index.
type settledShare struct {
	function state.FunctionKey
	since    state.Index
}
