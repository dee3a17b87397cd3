package peer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/wake"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// Link manages a node's connections to all its peers. It is safe for concurrent use,
// and works only while Run is running.
type Link struct {
	cfg     Config
	log     zerolog.Logger
	metrics *metrics
	pool    frame.Pool
	created time.Time

	draining atomic.Bool
	tasks    sync.WaitGroup

	mu      sync.RWMutex
	ctx     context.Context // set by Run
	peers   map[state.NodeID]*peer
	inbound map[*frame.Session]state.NodeID
	closed  bool
}

// New returns a Link that does nothing before Run.
func New(cfg Config) (*Link, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("configure peer link: %w", err)
	}
	l := &Link{
		cfg:     cfg,
		created: time.Now(),
		log:     cfg.Logger.With().Str("component", "link").Logger(),
		peers:   map[state.NodeID]*peer{},
		inbound: map[*frame.Session]state.NodeID{},
	}
	var err error
	if l.metrics, err = newMetrics(cfg.Registerer, l); err != nil {
		return nil, fmt.Errorf("configure peer link: %w", err)
	}
	return l, nil
}

// Run accepts and maintains connections until ctx is done. It then closes them and
// waits for all goroutines. It may be called only once.
func (l *Link) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	l.mu.Lock()
	l.ctx = ctx
	l.mu.Unlock()

	stop := context.AfterFunc(ctx, func() { _ = l.cfg.Listener.Close() })
	defer stop()
	err := l.accept(ctx)
	cancel()
	l.close()
	l.tasks.Wait()
	return err
}

// now reads the link's monotonic clock.
func (l *Link) now() time.Duration { return time.Since(l.created) }

// close closes every connection and prevents new tasks.
func (l *Link) close() {
	_ = l.cfg.Listener.Close()
	l.mu.Lock()
	l.closed = true
	peers := l.peers
	l.peers = map[state.NodeID]*peer{}
	for s := range l.inbound {
		_ = s.Close()
	}
	l.mu.Unlock()
	for _, p := range peers {
		p.close()
	}
}

// spawn runs f as a task of the link unless the link is closed.
func (l *Link) spawn(f func()) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.closed || l.ctx == nil {
		return false
	}
	l.tasks.Go(f)
	return true
}

// Call sends a call to a node and waits for the reply. If the node responded, even with
// an error, the result is non-nil and carries its load. Remote errors keep their
// identity; see errors.go. The error wraps ErrNotStarted if the call did not start.
func (l *Link) Call(ctx context.Context, node state.NodeID, call *plugins.Call) (*plugins.Result, error) {
	reply, err := l.call(ctx, node, call)
	l.metrics.outcome(err)
	if err != nil {
		return reply, fmt.Errorf("call node %s: %w", node, err)
	}
	return reply, nil
}

// call enforces the local limits. A streamed result counts as in flight until it is
// released.
func (l *Link) call(ctx context.Context, node state.NodeID, call *plugins.Call) (*plugins.Result, error) {
	if len(call.Body) > l.cfg.BodyMax {
		return nil, fmt.Errorf("%w: %d bytes, %d allowed: %w", ErrTooLarge, len(call.Body), l.cfg.BodyMax, ErrNotStarted)
	}
	p, err := l.peer(node)
	if err != nil {
		return nil, err
	}
	if p.inFlight.Add(1) > int64(l.cfg.InFlightMax) || call.Proxied && !p.proxied.acquire(call.App, l.cfg.InFlightMax) {
		p.inFlight.Add(-1)
		return nil, ErrBusy
	}
	finish := func() {}
	if call.Proxied {
		app := call.App
		withdraw := p.offer(call.Upload)
		finish = func() {
			withdraw()
			p.proxied.release(app)
		}
	}
	reply, err := p.call(ctx, call)
	if reply == nil || reply.Stream == nil {
		p.inFlight.Add(-1)
		finish()
	} else if call.Proxied {
		reply.Window = window(reply.LongLived())
		reply.OnRelease(finish)
	}
	return reply, err
}

// Wake reconnects to a node immediately instead of waiting out the backoff. Call it
// when the node is known to be back.
func (l *Link) Wake(node state.NodeID) {
	l.mu.RLock()
	p := l.peers[node]
	l.mu.RUnlock()
	if p == nil {
		return
	}
	wake.Up(p.wake)
}

// Keep closes the links to the nodes for which member returns false. A later call would create
// a new link.
func (l *Link) Keep(member func(state.NodeID) bool) {
	l.mu.Lock()
	peers := maps.Clone(l.peers)
	l.mu.Unlock()
	for node, p := range peers {
		if !member(node) {
			l.mu.Lock()
			delete(l.peers, node)
			l.mu.Unlock()
			p.close()
		}
	}
}

// Drain starts or stops refusing new calls, and notifies the peers. Running calls are
// not affected.
func (l *Link) Drain(on bool) {
	if l.draining.Swap(on) == on {
		return
	}
	for _, s := range l.inboundSessions() {
		_ = sendDraining(s, on) // a failure closes the session, which has the same effect
	}
}

// opIdle is the host call that a peer answers once it has no call in flight to this node.
const opIdle = "idle"

// AwaitCallers blocks until the peers of a draining node have the answers to all their calls, or
// ctx is done. Only they know: a call or its answer may still be on its way.
func (l *Link) AwaitCallers(ctx context.Context) {
	var asking sync.WaitGroup
	for _, s := range l.inboundSessions() {
		asking.Go(func() {
			if answer, err := s.Call(ctx, frame.HostCallRequest, &frame.HostRequest{Op: opIdle}, nil); err == nil {
				answer.Release()
			}
		})
	}
	asking.Wait()
}

func (l *Link) inboundSessions() []*frame.Session {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return slices.Collect(maps.Keys(l.inbound))
}

// sendDraining sends DRAIN to start draining and READY to stop.
func sendDraining(s *frame.Session, on bool) error {
	if on {
		return s.Send(frame.Drain, nil, nil)
	}
	return s.Send(frame.Ready, nil, nil)
}

// peer returns the link to a node, creating it if needed.
func (l *Link) peer(node state.NodeID) (*peer, error) {
	l.mu.RLock()
	p := l.peers[node]
	l.mu.RUnlock()
	if p != nil {
		return p, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed || l.ctx == nil {
		return nil, ErrClosed
	}
	if node == l.cfg.Self || node == "" {
		return nil, fmt.Errorf("%w: %q is not another node", ErrUnreachable, node)
	}
	if p := l.peers[node]; p != nil {
		return p, nil
	}
	p = newPeer(l, node)
	l.peers[node] = p
	for slot := range l.cfg.Conns {
		l.tasks.Go(func() { p.maintain(slot) })
	}
	return p, nil
}

// accept serves the listener until it is closed.
func (l *Link) accept(ctx context.Context) error {
	failures := 0
	for {
		conn, err := l.cfg.Listener.Accept()
		switch {
		case ctx.Err() != nil:
			if err == nil {
				_ = conn.Close()
			}
			return nil
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("accept peer connections: %w", err)
		case err != nil:
			// This is most likely a temporary shortage of file descriptors. Existing
			// links keep working.
			failures++
			if failures == 1 {
				l.log.Warn().Err(err).Msg("peer connection not accepted")
			}
			if !backoff.Sleep(ctx, backoff.Exponential(10*time.Millisecond, time.Second, failures)) {
				return nil
			}
			continue
		}
		failures = 0
		if !l.spawn(func() { l.serve(ctx, conn) }) {
			_ = conn.Close()
		}
	}
}
