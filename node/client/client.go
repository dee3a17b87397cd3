package client

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// Client is a client for one cluster. Create it with [New] and release it with Close.
type Client struct {
	cfg       Config
	endpoints []*endpoint
	next      atomic.Uint32
}

// endpoint is one node's address and when it last failed.
type endpoint struct {
	prefix string
	http   *http.Client
	// failed is the time of the last connection failure in Unix nanoseconds, or 0 after
	// a success.
	failed atomic.Int64
	// heard is when its latest response began. It is kept only with Config.ResponseTimeout.
	heard atomic.Pointer[time.Time]
	// local is set if the node is known to be on this machine.
	local atomic.Bool
}

// avoidFor is how long a failed endpoint is tried only as a last resort.
const avoidFor = 3 * time.Second

// avoidSilentFor is added to that after a timeout, because the next try would cost as much again.
const avoidSilentFor = time.Minute

// New returns a client. It opens no connection until it is used.
func New(cfg Config) (*Client, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("configure client: %w", err)
	}
	c := &Client{cfg: cfg}
	for _, a := range slices.Concat(cfg.Addresses, cfg.Fallbacks) {
		base, err := parseAddress(a)
		if err != nil {
			return nil, fmt.Errorf("configure client: %w", err)
		}
		transport := cfg.Transport
		if transport == nil {
			transport = cfg.transport(base.Hostname())
		}
		c.endpoints = append(c.endpoints, &endpoint{prefix: strings.TrimSuffix(base.String(), "/"), http: &http.Client{
			Transport: transport,
			// Nodes never redirect, and following a redirect could leak the token.
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		}})
	}
	return c, nil
}

// Close closes idle connections. It does not interrupt calls in flight.
func (c *Client) Close() {
	for _, e := range c.endpoints {
		e.http.CloseIdleConnections()
	}
}

// Addresses returns the base URLs that the client uses, with the fallbacks last.
func (c *Client) Addresses() []string {
	all := make([]string, len(c.endpoints))
	for i, e := range c.endpoints {
		all[i] = e.prefix
	}
	return all
}

// pick chooses an endpoint round-robin, preferring healthy ones. It skips those in
// tried, which must not hold all of them.
func (c *Client) pick(tried []*endpoint) *endpoint {
	n := uint32(len(c.cfg.Addresses))
	start := c.next.Add(1)
	now := time.Now()
	var oldest *endpoint
	for i, e := range c.endpoints {
		if uint32(i) < n { // fallbacks keep their order
			e = c.endpoints[(start+uint32(i))%n]
		}
		if slices.Contains(tried, e) {
			continue
		}
		if !e.avoided(now) {
			return e
		}
		if oldest == nil || e.failed.Load() < oldest.failed.Load() {
			oldest = e
		}
	}
	return oldest
}

// avoided reports whether the endpoint has lately failed.
func (e *endpoint) avoided(now time.Time) bool {
	failed := e.failed.Load()
	return failed != 0 && now.UnixNano()-failed <= int64(avoidFor)
}

// markFailed, markSilent and markWorking record whether the endpoint is reachable.
func (e *endpoint) markFailed() { e.failed.Store(time.Now().UnixNano()) }

func (e *endpoint) markSilent() { e.failed.Store(time.Now().Add(avoidSilentFor).UnixNano()) }

func (e *endpoint) markWorking() {
	if e.failed.Load() != 0 {
		e.failed.Store(0)
	}
}
