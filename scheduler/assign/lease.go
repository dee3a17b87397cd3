package assign

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/plugins"
)

const (
	// leaseEvery is the interval between renewals. Several fit into one lease, so it
	// survives an election or a lost response.
	leaseEvery   = 2 * time.Second
	leaseTimeout = 3 * time.Second
)

// ErrNoLease refuses a call with a concurrency limit on a node whose shares may be
// stale.
var ErrNoLease = fmt.Errorf("this node has not heard from the cluster's leader for %v, and the function has a concurrency limit: %w",
	ReserveLease, plugins.ErrNotStarted)

// Lease tracks how long this node may rely on its shares of the concurrency limit. Each
// renewal confirms that the local view includes everything that the leader had
// committed. It uses only the monotonic clock and is safe for concurrent use.
type Lease struct {
	cluster *cluster.Cluster
	running func(app, function string) int
	log     zerolog.Logger
	// since returns the monotonic time since some fixed moment.
	since func() time.Duration
	until atomic.Int64
}

// NewLease returns a lease that is invalid until [Lease.Run] renews it. running counts a
// function's calls on this node.
func NewLease(c *cluster.Cluster, running func(app, function string) int, log zerolog.Logger) *Lease {
	began := time.Now()
	return &Lease{cluster: c, running: running, log: log, since: func() time.Duration { return time.Since(began) }}
}

// renew extends the lease, counting from before the request rather than from the
// response.
func (l *Lease) renew(ask func() error) error {
	asked := l.since()
	if err := ask(); err != nil {
		return err
	}
	until := int64(asked + ReserveLease)
	for old := l.until.Load(); old < until && !l.until.CompareAndSwap(old, until); {
		old = l.until.Load()
	}
	return nil
}

func (l *Lease) valid() bool { return int64(l.since()) < l.until.Load() }

// RenewedWithin reports whether this node asked for its last renewal less than d ago.
func (l *Lease) RenewedWithin(d time.Duration) bool {
	until := time.Duration(l.until.Load())
	return until > 0 && l.since() < until-ReserveLease+d
}

// Run renews the lease until ctx is done.
func (l *Lease) Run(ctx context.Context) error {
	tick := time.NewTicker(leaseEvery)
	defer tick.Stop()
	held := true
	for {
		err := l.renew(func() error {
			ctx, cancel := context.WithTimeout(ctx, leaseTimeout)
			defer cancel()
			_, err := l.cluster.Consistent(ctx)
			return err
		})
		if valid := l.valid(); valid != held && ctx.Err() == nil {
			held = valid
			if valid {
				l.log.Info().Msg("contact with the leader restored: calls with a concurrency limit resume")
			} else {
				l.log.Warn().Err(err).Msg("lost contact with the leader: refusing calls with a concurrency limit")
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// Share implements executor.Config.Share. It checks the lease before reading
// the view, so the view is at least as new as the one that the lease confirmed.
func (l *Lease) Share(app, function string) (int, error) {
	if !l.valid() {
		return 0, ErrNoLease
	}
	key := state.FunctionKey{App: state.AppName(app), Name: state.FunctionName(function)}
	return l.cluster.View().Reservation(key).Of(l.cluster.ID()).Share, nil
}

// settled returns the shares that this node has finished releasing: its running
// calls fit the reduced share. It reads the view before counting, so later calls are
// admitted under this view or a newer one.
func (l *Lease) settled() []settledShare {
	var settled []settledShare
	for _, r := range l.cluster.View().Reservations() {
		p := r.Of(l.cluster.ID())
		if p.Releasing > 0 && l.running(string(r.Function.App), string(r.Function.Name)) <= p.Share {
			settled = append(settled, settledShare{r.Function, p.Since})
		}
	}
	return settled
}

// settledShare states that a node no longer uses the share that it had before a log
// index.
type settledShare struct {
	Function state.FunctionKey
	Since    state.Index
}
