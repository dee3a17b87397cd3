package peer

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"sync"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// The node that runs a call fetches the call's upload with a host call in the opposite
// direction, whose reply is a stream. It does so on the first read, so a call that it
// refuses can still go to another node.
const opUpload = "upload"

// bodyWindow is the flow control window of a proxied body. Long-lived streams use
// frame.MinWindow, because they are many and mostly idle.
const bodyWindow = 256 << 10

func window(longLived bool) int {
	if longLived {
		return frame.MinWindow
	}
	return bodyWindow
}

// proxiedCalls divides a link among web apps, whose calls can stay open indefinitely.
type proxiedCalls struct {
	mu    sync.Mutex
	total int            // guarded by mu
	apps  map[string]int // guarded by mu; no zero values
}

// acquire counts a call if its app has room. An eighth of the link's limit is kept for other
// kinds of calls, and an app may hold six times what it leaves free: three quarters, if alone.
func (c *proxiedCalls) acquire(app string, limit int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.apps[app] >= 6*(limit-limit/8-c.total) {
		return false
	}
	c.apps[app]++
	c.total++
	return true
}

func (c *proxiedCalls) release(app string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.total--
	c.apps[app]--
	if c.apps[app] == 0 {
		delete(c.apps, app)
	}
}

// offer lets the peer fetch an upload until it is withdrawn. It accepts nil.
func (p *peer) offer(u *plugins.Upload) (withdraw func()) {
	if u == nil {
		return func() {}
	}
	u.ID = p.lastUpload.Add(1)
	id := strconv.FormatUint(u.ID, 10)
	p.uploads.Store(id, u)
	return func() { p.uploads.Delete(id) }
}

// serveUpload streams an upload to the peer.
func (p *peer) serveUpload(in *frame.Incoming, id string) {
	found, ok := p.uploads.LoadAndDelete(id)
	if !ok {
		return
	}
	if w, err := in.Stream(frame.HostReply, nil); err == nil {
		u := found.(*plugins.Upload)
		w.Shrink(window(u.Length == 0))
		p.link.copyStream(w, u, &u.Trailer)
	}
}

// remoteUpload reads an upload from the entry node. The end of ctx cancels its stream.
type remoteUpload struct {
	ctx     context.Context
	session *frame.Session
	id      uint64
	stream  stream
}

var _ io.Reader = (*remoteUpload)(nil)

func (u *remoteUpload) Read(p []byte) (int, error) {
	if u.stream.inner == nil {
		reply, err := u.session.Call(u.ctx, frame.HostCallRequest, &frame.HostRequest{Op: opUpload, Target: strconv.FormatUint(u.id, 10)}, nil)
		if err != nil {
			return 0, fmt.Errorf("fetch request body: %w", err)
		}
		u.stream.inner = reply.Stream
		if reply.Stream == nil {
			return 0, fmt.Errorf("fetch request body: the entry node replied with %s", reply.Type)
		}
	}
	return u.stream.Read(p)
}
