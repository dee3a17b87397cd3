package invoke

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/plugins"
)

// connections tracks the WebSockets and event streams that entered through this node.
// They have no timeout, so they would otherwise keep an old version running forever.
type connections struct {
	mu   sync.Mutex
	open map[*connection]struct{} // guarded by mu
}

type connection struct {
	version   *state.Version
	qualifier string
	node      state.NodeID
	close     context.CancelFunc
	drain     *time.Timer // guarded by connections.mu; set while the connection is outdated
}

// proxy runs a proxied call, and tracks its result if that is long-lived.
func (r *run) proxy(ctx context.Context) (*plugins.Result, error) {
	if !runtimeinfo.Of(r.target.version.Config.GetRuntime()).WebServer {
		return nil, plugins.WithMessage(plugins.ErrNotStarted, "the function's runtime has just changed; retry")
	}
	ctx, cancel := context.WithCancel(ctx)
	resp, err := r.attempt(ctx)
	if err == nil && r.session != nil && resp.FunctionError == nil {
		r.tagResponse(resp)
	}
	if err != nil || resp.Stream == nil {
		cancel()
		return resp, err
	}
	resp.OnRelease(cancel)
	if resp.LongLived() {
		resp.OnRelease(r.path.track(&connection{version: r.target.version, qualifier: r.call.Qualifier, node: state.NodeID(resp.Node), close: cancel}))
	}
	return resp, nil
}

func (p *Path) track(c *connection) (forget func()) {
	all := &p.connections
	all.mu.Lock()
	defer all.mu.Unlock()
	all.open[c] = struct{}{}
	c.setDrainingLocked(p.outdated(p.cfg.View(), c))
	return func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		delete(all.open, c)
		c.setDrainingLocked(false)
	}
}

// DrainConnections gives each WebSocket and event stream [executor.ConnectionDrain] to finish,
// if its version has been replaced or its node is draining. Call it when the state changes.
func (p *Path) DrainConnections() {
	p.connections.mu.Lock()
	defer p.connections.mu.Unlock()
	view := p.cfg.View()
	for c := range p.connections.open {
		c.setDrainingLocked(p.outdated(view, c))
	}
}

// outdated reports whether a new request could no longer reach the connection's instance.
func (p *Path) outdated(view *state.View, c *connection) bool {
	if m := view.Member(p.cfg.Self); m != nil && m.Leaving {
		return true
	}
	if p.cfg.Closed() || p.cfg.Fleet.Draining(c.node) {
		return true
	}
	key := c.version.Key
	for _, pick := range []float64{0, 1} { // both versions of a split alias
		if v, err := view.Resolve(key.App, key.Function, c.qualifier, pick); err == nil && v.Key == key {
			return false
		}
	}
	return true
}

func (c *connection) setDrainingLocked(on bool) {
	switch {
	case on && c.drain == nil:
		c.drain = time.AfterFunc(executor.ConnectionDrain, c.close)
	case !on && c.drain != nil:
		c.drain.Stop()
		c.drain = nil
	}
}

// nested reports whether a running function waits for the call.
func nested(call *plugins.Call) bool { return call.Depth > 0 && call.Synchronous() }

// stoppingNode returns another node that is stopping and can run the call, unless a node that stays can.
func (r *run) stoppingNode(exclude []state.NodeID) (found state.NodeID) {
	cfg := &r.path.cfg
	for _, m := range cfg.View().Members() {
		if m.Draining || !m.Eligible(r.target.version.Config) || !cfg.Fleet.Alive(m.ID) {
			continue
		}
		if !cfg.Fleet.Draining(m.ID) {
			return ""
		}
		if m.ID != cfg.Self && !slices.Contains(exclude, m.ID) {
			found = m.ID
		}
	}
	return found
}

// followLive moves a call that has not started to the live version, if a deploy has sidelined its own. It reports
// whether it has. A call that names its version is refused by the nodes instead.
func (r *run) followLive() bool {
	old := r.target.version
	if !old.Config.GetSingleVersion() {
		return false
	}
	view := r.path.cfg.View()
	live, err := view.Resolve(old.Key.App, old.Key.Function, r.call.Qualifier, 0)
	if err != nil || !view.Sidelined(old) || live.Config.GetRuntime() != old.Config.GetRuntime() {
		return false
	}
	r.target = r.path.tables.find(view, live)
	r.call.Timeout = r.target.timeoutOf(&r.call)
	return true
}
