package client

import (
	"net/http"
	"strings"
	"sync/atomic"
	"time"
)

// probeEvery is the shortest time between two probes of a node. A request that has waited this long causes one too,
// because a connection to a machine without power reports no error for minutes.
const probeEvery = time.Second

// endpoint is one node's address, and what the client knows about it.
type endpoint struct {
	prefix string
	// probe is http, unless that limits its connections. A probe must not wait for one.
	http, probe *http.Client
	// failed is the time of the last failure in Unix nanoseconds, or 0 after a success.
	failed atomic.Int64
	// heard is when its latest response began.
	heard atomic.Pointer[time.Time]
	// asking is set while a waiting request finds out whether the node is alive.
	asking atomic.Bool
	// local is set if the node is known to be on this machine.
	local atomic.Bool

	probing bool      // guarded by Client.mu
	probed  time.Time // likewise; when the last probe began
}

func newEndpoint(cfg *Config, address string) (*endpoint, error) {
	base, err := parseAddress(address)
	if err != nil {
		return nil, err
	}
	connect := func(maxConns int) *http.Client {
		transport := cfg.Transport
		if transport == nil {
			transport = cfg.transport(base.Hostname(), maxConns)
		}
		// Nodes never redirect, and following a redirect could leak the token.
		return &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	}
	e := &endpoint{prefix: strings.TrimSuffix(base.String(), "/"), http: connect(cfg.MaxConns)}
	e.probe = e.http
	if cfg.MaxConns > 0 {
		e.probe = connect(1)
	}
	return e, nil
}

// skipped reports whether the endpoint is a last resort. It stays one until it answers a probe or a request.
func (e *endpoint) skipped() bool { return e.failed.Load() != 0 }

// markFailed also discards the idle connections. A machine that has rebooted resets each only after a call has been
// written to it, and that call's outcome is then unknown.
func (e *endpoint) markFailed() {
	if e.failed.Swap(time.Now().UnixNano()) == 0 {
		e.http.CloseIdleConnections()
	}
}

func (e *endpoint) markWorking() {
	if e.skipped() {
		e.failed.Store(0)
	}
}

// heardWithin reports whether a response has begun in the last d.
func (e *endpoint) heardWithin(d time.Duration) bool {
	heard := e.heard.Load()
	return heard != nil && time.Since(*heard) < d
}

// check finds out in the background whether a node is ready, so that no request has to. An idle client sends no probes.
func (c *Client) check(e *endpoint) {
	if len(c.endpoints()) == 1 || !e.skipped() && e.heardWithin(probeEvery) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	recent := e.probing || time.Since(e.probed) < probeEvery || time.Since(time.Unix(0, e.failed.Load())) < probeEvery
	if recent || c.open.Err() != nil {
		return
	}
	e.probing = true
	e.probed = time.Now()
	c.probes.Go(func() {
		if e.answers(c.open, "/readyz", c.cfg.DialTimeout) {
			e.markWorking()
		} else if !e.heardWithin(c.cfg.DialTimeout) {
			e.markFailed()
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		e.probing = false
	})
}
