package client

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"
)

const (
	// probeWait is how long a map's first transfers wait to learn which nodes they can reach. probeTimeout is when it stops asking.
	probeWait, probeTimeout = 300 * time.Millisecond, 10 * time.Second
	// probes is how often it asks each at first. The first time includes connecting. laterProbes follow, one in each
	// probeEvery, because a node whose link was full meanwhile would pass for a far one.
	probes, laterProbes = 4, 30
	// maxSpread limits the nodes that it asks. The voters come first.
	maxSpread = 8
	// A node is at another site if it needs twice as long as the nearest, and siteMargin more. Its bytes would cross another line.
	siteMargin = 10 * time.Millisecond
	// largeTransfer is the size from which a transfer's time shows its link, and not the node's other work.
	largeTransfer = 1 << 20
	// A node gets no transfers for shunFor, if even the best of minSamples has been slowFactor times slower than another's.
	// A single one may only have shared the node's link with copies of blobs.
	slowFactor, minSamples, shunFor = 4, 2, time.Minute
)

// spread chooses the nodes for a map's transfers among the near ones that answer, so that no one node's link carries everything.
// It is safe for concurrent use.
type spread struct {
	client  *Client
	probe   func()
	probing sync.WaitGroup
	stop    context.CancelFunc

	mu    sync.Mutex
	paths []*path // to the nodes that have answered
}

// path is what a map knows about the way to one node.
type path struct {
	*endpoint
	roundTrip time.Duration
	// transfers counts those in progress, and begun all.
	transfers, begun int
	// rate is the most bytes per second that its transfers have reached together, or 0. The last of its samples ended at measured.
	rate     float64
	samples  int
	measured time.Time
}

// routeKey is the key of a context's *endpoint, which its requests try first.
type routeKey struct{}

// newSpread asks no node before the first transfer. The caller must close the result.
func newSpread(c *Client) *spread {
	s := &spread{client: c}
	var ctx context.Context
	ctx, s.stop = context.WithCancel(context.Background())
	s.probe = sync.OnceFunc(func() {
		endpoints := c.endpoints()
		endpoints = endpoints[:min(len(endpoints), maxSpread)]
		answered := make(chan struct{}, len(endpoints)) // no probe blocks
		for _, e := range endpoints {
			s.probing.Go(func() {
				s.measure(ctx, &path{endpoint: e, roundTrip: probeTimeout}, sync.OnceFunc(func() { answered <- struct{}{} }))
			})
		}
		waiting, cancel := context.WithTimeout(ctx, probeWait)
		defer cancel()
		for range endpoints {
			select {
			case <-answered:
			case <-waiting.Done():
			}
		}
	})
	return s
}

// measure adds a path, and finds its shortest round trip. It calls known once the first probes have ended.
func (s *spread) measure(ctx context.Context, p *path, known func()) {
	defer known()
	for i := range probes + laterProbes {
		if i >= probes {
			known()
			sleep(ctx, probeEvery) // the probe fails if ctx has ended
		}
		began := time.Now()
		if !p.answers(ctx, "/livez", probeTimeout) {
			return
		}
		s.mu.Lock()
		p.roundTrip = min(p.roundTrip, time.Since(began))
		if i == 0 {
			s.paths = append(s.paths, p)
		}
		s.mu.Unlock()
	}
}

// close ends the probes. No transfer may be in progress.
func (s *spread) close() {
	s.stop()
	s.probing.Wait()
}

// route returns the node of [bestPath], or nil. done takes the bytes that have moved.
func (s *spread) route(avoid []*endpoint) (_ *endpoint, done func(bytes int64)) {
	if len(s.client.endpoints()) > 1 {
		s.probe()
	}
	began := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.paths {
		if p.skipped() {
			s.client.check(p.endpoint)
		}
	}
	p := bestPath(s.paths, avoid, began)
	if p == nil {
		return nil, func(int64) {}
	}
	p.transfers++
	p.begun++
	sharing := p.transfers
	return p.endpoint, func(bytes int64) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if bytes >= largeTransfer {
			p.measured = time.Now()
			p.samples++
			together := float64(sharing+p.transfers) / 2 // on average
			p.rate = max(p.rate, float64(bytes)*together/p.measured.Sub(began).Seconds())
		}
		p.transfers--
	}
}

// bestPath returns the least busy of the paths that are neither far nor slow, and one in avoid only if all are. It returns
// nil if there is none, or if a node is on this machine. That one has the same link, and may have the data.
func bestPath(paths []*path, avoid []*endpoint, now time.Time) (best *path) {
	paths = slices.DeleteFunc(slices.Clone(paths), func(p *path) bool { return p.skipped() })
	nearest := probeTimeout
	for _, p := range paths {
		if p.local.Load() {
			return nil
		}
		nearest = min(nearest, p.roundTrip)
	}
	paths = slices.DeleteFunc(paths, func(p *path) bool { return p.roundTrip > 2*nearest+siteMargin })
	quickest := 0.0
	for _, p := range paths {
		quickest = max(quickest, p.rate)
	}
	paths = slices.DeleteFunc(paths, func(p *path) bool {
		return p.samples >= minSamples && slowFactor*p.rate < quickest && now.Sub(p.measured) < shunFor
	})
	if others := slices.DeleteFunc(slices.Clone(paths), func(p *path) bool { return slices.Contains(avoid, p.endpoint) }); len(others) > 0 {
		paths = others
	}
	for _, p := range paths {
		if best == nil || cmp.Or(p.transfers-best.transfers, p.begun-best.begun) < 0 {
			best = p
		}
	}
	return best
}
