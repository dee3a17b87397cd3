package peer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/wake"
	"github.com/covey-dev/covey/plugins/frame"
)

// The supported versions of the call and reply headers. Two nodes use the highest that
// both support.
const (
	versionLeast    = 1
	versionGreatest = 1
)

// slowFactor is how many times its usual timeout one connection may take, while others show that the node is up.
const slowFactor = 8

// errIdle closes a connection that has been idle for too long.
var errIdle = errors.New("connection was idle")

// greeting returns this node's HELLO frame.
func (l *Link) greeting() *frame.Greeting {
	return &frame.Greeting{
		MinVersion: versionLeast, MaxVersion: versionGreatest,
		Window: frame.DefaultWindow, MaxBody: uint64(l.cfg.BodyMax), Agent: "covey-node",
	}
}

// negotiate parses the peer's HELLO and checks that both nodes support a version.
func negotiate(head []byte) error {
	g := new(frame.Greeting)
	if err := g.Parse(head); err != nil {
		return fmt.Errorf("read HELLO: %w", err)
	}
	version := min(g.MaxVersion, versionGreatest)
	if version < max(g.MinVersion, versionLeast) {
		return fmt.Errorf("peer speaks link versions %d to %d, this node %d to %d",
			g.MinVersion, g.MaxVersion, versionLeast, versionGreatest)
	}
	return nil
}

// conn is an outbound connection.
type conn struct {
	*frame.Session
	draining atomic.Bool
	// closing is set when an idle connection is closing and takes no more calls.
	closing atomic.Bool
	// late is set while a ping has waited for longer than Config.PingTimeout.
	late    atomic.Bool
	wire    *heardConn
	greeted chan struct{}
	ended   chan error // receives the session's error
}

// heardConn notes when bytes arrive.
type heardConn struct {
	net.Conn
	peer  *peer
	heard atomic.Int64 // on the link's clock
}

func (c *heardConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		now := int64(c.peer.link.now())
		c.heard.Store(now)
		c.peer.heard.Store(now)
	}
	return n, err
}

// closed reports whether the session has ended, even if its goroutine has not noticed
// yet.
func (c *conn) closed() bool {
	select {
	case <-c.Done():
		return true
	default:
		return false
	}
}

// connect dials and exchanges HELLO.
func (p *peer) connect() (*conn, error) {
	ctx, cancel := context.WithTimeout(p.ctx, p.link.cfg.ConnectTimeout)
	defer cancel()
	nc, err := p.link.cfg.Dial(ctx, p.id)
	if err != nil {
		return nil, fmt.Errorf("dial: %w", err)
	}
	c := &conn{wire: &heardConn{Conn: nc, peer: p}, greeted: make(chan struct{}), ended: make(chan error, 1)}
	c.Session = frame.NewSession(c.wire, frame.SessionConfig{
		Control:     func(h frame.Header, payload []byte) error { return p.control(c, h, payload) },
		Handler:     p.serve,
		MaxIncoming: p.link.cfg.InFlightMax,
		MaxBody:     p.link.cfg.BodyMax,
		Pool:        &p.link.pool,
	})
	if !p.link.spawn(func() { c.ended <- c.Run() }) {
		_ = nc.Close()
		return nil, ErrClosed
	}
	// Sending may wait for a peer that accepts and does not read.
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	defer stop()
	if err := c.Send(frame.Hello, p.link.greeting(), nil); err != nil {
		_ = c.Close()
		return nil, errors.Join(fmt.Errorf("handshake: %w", err), <-c.ended)
	}
	select {
	case <-c.greeted:
		return c, nil
	case err := <-c.ended:
		if err == nil {
			err = ctx.Err()
		}
		return nil, fmt.Errorf("handshake: %w", err)
	}
}

// serve answers a request from the node that this one calls.
func (p *peer) serve(in *frame.Incoming) {
	var request frame.HostRequest
	if request.Parse(in.Head()) != nil {
		return // the session replies with an error
	}
	switch request.Op {
	case opUpload:
		p.serveUpload(in, request.Target)
	case opIdle:
		// DRAIN came first, and a call is counted before it picks a connection, so none is missed.
		for p.inFlight.Load() > 0 && backoff.Sleep(in.Context(), 5*time.Millisecond) {
		}
		_ = in.Reply(frame.HostReply, nil, nil) // a failure closes the session
	}
}

// control handles control frames. It runs on the reader goroutine and must not block.
func (p *peer) control(c *conn, h frame.Header, payload []byte) error {
	switch h.Type {
	case frame.Hello:
		if err := negotiate(payload[:h.Head]); err != nil {
			return err
		}
		select {
		case <-c.greeted:
			return fmt.Errorf("%w: second HELLO", frame.ErrProtocol)
		default:
			close(c.greeted)
		}
	case frame.Drain:
		c.draining.Store(true)
		p.noteChange()
	case frame.Ready:
		c.draining.Store(false)
		p.noteChange()
	}
	return nil
}

// noteChange asks a slot's goroutine to report the link's state.
func (p *peer) noteChange() { wake.Up(p.changed) }

// watch blocks until the connection closes and returns the cause. It pings meanwhile,
// because a peer that loses power never closes its end. It does so also without calls:
// the retries after an outage must not go to other nodes that vanished with it.
func (p *peer) watch(c *conn) error {
	tick := time.NewTicker(p.link.cfg.PingEvery)
	defer tick.Stop()
	for {
		select {
		case err := <-c.ended:
			return err
		case <-p.ctx.Done():
			_ = c.Close()
			return <-c.ended
		case <-p.changed:
			p.mu.Lock()
			p.signalLocked()
			p.mu.Unlock()
			p.report()
			continue
		case <-tick.C:
		}
		if p.idle() && p.beginClose(c) {
			_ = c.Close()
			<-c.ended
			return errIdle
		}
		if err := p.ping(c); err != nil {
			_ = c.Close()
			<-c.ended
			return err
		}
	}
}

// idle reports whether the peer has had no calls for Config.IdleAfter.
func (p *peer) idle() bool {
	last := time.Unix(0, p.lastCall.Load())
	return p.inFlight.Load() == 0 && time.Since(last) > p.link.cfg.IdleAfter
}

// beginClose stops new calls on an idle connection, and reports false if one has just
// arrived. A call increments its counter before picking a connection. So either beginClose
// sees the call, or the call sees the flag and waits for a new connection.
func (p *peer) beginClose(c *conn) bool {
	c.closing.Store(true)
	if p.inFlight.Load() == 0 {
		return true
	}
	c.closing.Store(false)
	p.mu.Lock()
	p.signalLocked()
	p.mu.Unlock()
	return false
}

// ping checks that the peer responds on c. A late answer alone means a slow link. The node
// counts as down only if nothing at all arrives from it, on any connection.
func (p *peer) ping(c *conn) error {
	limit := p.link.cfg.PingTimeout
	answered := make(chan struct{})
	defer close(answered)
	var silent atomic.Bool
	defer time.AfterFunc(limit, func() { // ends with the ping
		c.late.Store(true)
		defer c.late.Store(false)
		quiet := func(heard *atomic.Int64) time.Duration { return p.link.now() - time.Duration(heard.Load()) }
		for quiet(&p.heard) < limit && quiet(&c.wire.heard) < slowFactor*limit {
			select {
			case <-answered:
				return
			case <-time.After(limit / 10):
			}
		}
		silent.Store(true)
		_ = c.Close()
	}).Stop()
	defer context.AfterFunc(p.ctx, func() { _ = c.Close() })() // a write may block
	answer, err := c.Call(p.ctx, frame.HostCallRequest, &frame.HostRequest{Op: opPing}, nil)
	answer.Release()
	if silent.Load() {
		return fmt.Errorf("ping: nothing has arrived for %v, so the node is down or cut off: %w", limit, context.DeadlineExceeded)
	}
	if err != nil {
		return fmt.Errorf("ping: %w", err)
	}
	return nil
}
