package client

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
)

// Client is a client for one cluster. Create it with [New] and release it with Close.
type Client struct {
	cfg  Config
	next atomic.Uint32
	// known has Config.Addresses, Config.Fallbacks and the discovered nodes, in that order. It is replaced under mu.
	known atomic.Pointer[[]*endpoint]

	mu     sync.Mutex // also orders the start of a probe and Close
	open   context.Context
	close  context.CancelFunc
	probes sync.WaitGroup
}

// New returns a client. It opens no connection until it is used.
func New(cfg Config) (*Client, error) {
	cfg.setDefaults()
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("configure client: %w", err)
	}
	var all []*endpoint
	for _, address := range slices.Concat(cfg.Addresses, cfg.Fallbacks) {
		e, err := newEndpoint(&cfg, address)
		if err != nil {
			return nil, fmt.Errorf("configure client: %w", err)
		}
		all = append(all, e)
	}
	c := &Client{cfg: cfg}
	c.known.Store(&all)
	c.open, c.close = context.WithCancel(context.Background())
	return c, nil
}

// Close ends the probes and closes idle connections. It does not interrupt calls in flight.
func (c *Client) Close() {
	c.mu.Lock()
	c.close()
	c.mu.Unlock()
	c.probes.Wait()
	for _, e := range c.endpoints() {
		e.http.CloseIdleConnections()
		e.probe.CloseIdleConnections()
	}
}

// Addresses returns the base URLs that the client uses, with the fallbacks last.
func (c *Client) Addresses() (all []string) {
	for _, e := range c.endpoints() {
		all = append(all, e.prefix)
	}
	return all
}

// Discover asks the cluster for its nodes, and adds the unknown ones to the fallbacks. It forgets the ones that it
// added earlier if they have left, because their addresses may now be a stranger's. The token needs the scope read.
func (c *Client) Discover(ctx context.Context) error {
	found, err := c.Endpoints(ctx)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.endpoints()
	all := slices.Clone(before[:len(c.cfg.Addresses)+len(c.cfg.Fallbacks)])
	for _, node := range found {
		e, err := newEndpoint(&c.cfg, node.URL)
		if err != nil {
			return err
		}
		same := func(known *endpoint) bool { return known.prefix == e.prefix }
		if i := slices.IndexFunc(before, same); i >= 0 {
			e = before[i] // with its connections and its failures
		}
		if !slices.ContainsFunc(all, same) {
			all = append(all, e)
		}
	}
	c.known.Store(&all)
	return nil
}

func (c *Client) endpoints() []*endpoint { return *c.known.Load() }

// pick chooses one of all: the working ones of Config.Addresses in turn, or else the first working fallback, or else the one
// that failed longest ago. It skips those in tried, which must not hold all of them.
func (c *Client) pick(all, tried []*endpoint) *endpoint {
	working := make([]*endpoint, 0, 8) // that many need no allocation
	var oldest *endpoint
	for i, e := range all {
		if i >= len(c.cfg.Addresses) && len(working) > 0 {
			break
		}
		switch {
		case slices.Contains(tried, e):
		case !e.skipped():
			working = append(working, e)
		default:
			c.check(e)
			if oldest == nil || e.failed.Load() < oldest.failed.Load() {
				oldest = e
			}
		}
	}
	if len(working) == 0 {
		return oldest
	}
	return working[c.next.Add(1)%uint32(len(working))]
}
