package peer

import (
	"context"
	"fmt"
	"maps"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

const (
	// sendTurns is how many large bodies travel to one node at once. More would only share the link, and all arrive late.
	sendTurns = 4
	// After a reply of largeReply bytes, a function's calls take lanes for at least half of talkativeFor.
	largeReply, talkativeFor = 256 << 10, 2 * time.Minute
	// maxTalkative limits the functions that a link remembers for that.
	maxTalkative = 256
)

// lane is a connection that one call has to itself, so that its bytes delay no ping and no other call.
type lane struct {
	*frame.Session
	pool *frame.BulkPool
	peer *peer
	// hasTurn is set until a large body has been sent. optional means that the call could have shared a connection.
	hasTurn, optional bool
}

// laneFor returns a lane if a call is large or exclusive, or its reply may be large. A large body first waits for its turn. The caller
// must release the lane, which may be nil.
func (p *peer) laneFor(ctx context.Context, call *plugins.Call) (*lane, error) {
	large := int64(p.link.cfg.LargeBody)
	l := lane{peer: p}
	switch u := call.Upload; {
	case int64(len(call.Body)) >= large:
	case u != nil && (u.Length < 0 || u.Length >= large), p.talkative.has(functionOf(call)):
		l.optional = true
	case call.Delivery().Exclusive: // its tether's pings must not wait behind another call's reply
		l.optional = true
	default:
		return nil, nil
	}
	return l.open(ctx, call.Deadline)
}

func (l lane) open(ctx context.Context, deadline time.Time) (_ *lane, err error) {
	p := l.peer
	ctx, cancel := within(ctx, deadline)
	defer cancel()
	if l.optional {
		// Web requests can stay open for hours, and must leave lanes to the bodies that need one.
		if p.optionalLanes.Add(1) > int64(p.link.cfg.Lanes/2) {
			l.release()
			return nil, nil
		}
	} else {
		select {
		case p.turns <- struct{}{}:
			l.hasTurn = true
		case <-p.connected().Done():
			return nil, fmt.Errorf("%w: the link broke while the call waited for its turn", ErrUnreachable)
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: the link is slow, and still busy with other large calls: %w", ErrNotStarted, ctx.Err())
		}
	}
	p.mu.Lock()
	l.pool = p.lanes
	p.mu.Unlock()
	if l.Session, err = l.pool.Get(ctx); l.Session != nil {
		return &l, nil
	}
	l.release()
	switch {
	case l.optional:
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	return nil, ErrBusy
}

// sent passes the turn on.
func (l *lane) sent() {
	if l.hasTurn {
		l.hasTurn = false
		<-l.peer.turns
	}
}

// release returns the lane to its pool. It accepts nil.
func (l *lane) release() {
	if l == nil {
		return
	}
	l.sent()
	if l.optional {
		l.peer.optionalLanes.Add(-1)
	}
	if l.Session != nil {
		l.pool.Put(l.Session) // drops a connection that has closed
	}
}

// openLane opens a dedicated connection for large bodies. Earlier connections have
// negotiated the version, so it does not wait for the peer's HELLO.
func (p *peer) openLane(ctx context.Context) (*frame.Session, error) {
	ctx, cancel := context.WithTimeout(ctx, slowFactor*p.link.cfg.ConnectTimeout)
	defer cancel()
	defer context.AfterFunc(p.connected(), cancel)()
	nc, err := p.link.cfg.Dial(ctx, p.id)
	if err != nil {
		return nil, fmt.Errorf("dial: %w", err)
	}
	s := frame.NewSession(&heardConn{Conn: nc, peer: p}, frame.SessionConfig{
		Bulk: true, Handler: p.serve, MaxBody: p.link.cfg.BodyMax, Pool: &p.link.pool,
	})
	stop := context.AfterFunc(ctx, func() { _ = nc.Close() })
	err = s.Send(frame.Hello, p.link.greeting(), nil)
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err != nil {
		_ = s.Close()
		return nil, fmt.Errorf("handshake: %w", err)
	}
	return s, nil
}

func (p *peer) newLanes() *frame.BulkPool {
	return frame.NewBulkPool(frame.BulkPoolConfig{Open: p.openLane, Max: p.link.cfg.Lanes})
}

// resetLanes closes all dedicated connections and fails their calls.
func (p *peer) resetLanes() {
	p.mu.Lock()
	old := p.lanes
	if p.ctx.Err() == nil {
		p.lanes = p.newLanes()
	}
	p.endLanes()
	p.lanesCtx, p.endLanes = context.WithCancel(p.ctx)
	p.mu.Unlock()
	old.Close()
}

// connected returns a context that ends when the link next breaks.
func (p *peer) connected() context.Context {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lanesCtx
}

type function struct{ app, name string }

func functionOf(call *plugins.Call) function { return function{call.App, call.Function} }

// talkative holds the functions that have lately sent a large reply, and when. The zero value is ready, and safe for
// concurrent use. Of two concurrent additions one may be lost, until the next large reply.
type talkative struct {
	since atomic.Pointer[map[function]time.Time]
}

func (t *talkative) age(f function) time.Duration {
	if all := t.since.Load(); all != nil {
		if at, ok := (*all)[f]; ok {
			return time.Since(at)
		}
	}
	return talkativeFor
}

func (t *talkative) has(f function) bool { return t.age(f) < talkativeFor }

func (t *talkative) add(f function) {
	if t.age(f) < talkativeFor/2 {
		return
	}
	next := map[function]time.Time{}
	if all := t.since.Load(); all != nil {
		maps.Copy(next, *all)
	}
	maps.DeleteFunc(next, func(_ function, at time.Time) bool { return time.Since(at) >= talkativeFor })
	if len(next) < maxTalkative {
		next[f] = time.Now()
	}
	t.since.Store(&next)
}
