package blob

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/test/testenv"
)

// rented is a cluster with some code, and caches that are far from its owners.
type rented struct {
	*cluster
	caches []string
	code   []byte
}

const rentedChunks = 16

func newRented(t *testing.T, far time.Duration) *rented {
	r := &rented{cluster: newCluster(t, "a", "b", "c"), caches: []string{"u", "v", "w", "x", "y", "z"}, code: content(1, minShared)}
	r.chunk = minShared / rentedChunks
	mustPut(t, r.stores["a"], r.code)
	for _, node := range r.caches {
		r.cache(node, nil, func(cfg *Config) {
			cfg.Nodes = func() []string { return slices.Concat(r.order, r.caches) }
			cfg.Distance = func(node string) time.Duration { return r.onFind(node) }
		})
	}
	r.onFind = func(node string) time.Duration {
		if slices.Contains(r.order, node) {
			return far
		}
		return time.Millisecond
	}
	r.onGet = func(string, int64, []byte) error {
		time.Sleep(10 * time.Millisecond)
		return nil
	}
	return r
}

// readAll has the nodes read the code, each a pause after the other. It returns how many copies the owners have sent.
func (r *rented) readAll(t *testing.T, pause time.Duration, nodes ...string) int {
	var readers sync.WaitGroup
	for _, node := range nodes {
		readers.Go(func() { mustRead(t, r.stores[node], Sum(r.code), r.code) })
		time.Sleep(pause)
	}
	readers.Wait()
	return (r.gets["a"] + r.gets["b"] + r.gets["c"]) / rentedChunks
}

func TestCodeCrossesALineOnce(t *testing.T) {
	t.Parallel()
	for _, pause := range []time.Duration{0, 7 * time.Millisecond, 50 * time.Millisecond, time.Second} {
		testenv.FakeTime(t, func(t *testing.T) {
			r := newRented(t, 30*time.Millisecond)
			if copies := r.readAll(t, pause, r.caches...); copies != 1 {
				t.Errorf("with nodes that start %v apart, the owners sent %d copies", pause, copies)
			}
		})
	}
}

func TestNearOwnersServeEveryNode(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		r := newRented(t, 2*time.Millisecond)
		if copies := r.readAll(t, 0, r.caches...); copies != len(r.caches) {
			t.Errorf("the owners sent %d copies", copies)
		}
	})
}

func TestBadCacheCannotStopAFetch(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(chunk []byte) error{
		"lies":     func(chunk []byte) error { chunk[0]++; return nil },
		"fails":    func([]byte) error { return errDown },
		"trickles": func([]byte) error { time.Sleep(15 * time.Second); return nil },
	} {
		testenv.FakeTime(t, func(t *testing.T) {
			r := newRented(t, 30*time.Millisecond)
			r.readAll(t, 0, "u")
			r.onGet = func(node string, _ int64, chunk []byte) error {
				if node == "u" {
					return fault(chunk)
				}
				return nil
			}
			if copies := r.readAll(t, 0, "v"); copies != 2 || r.gets["u"] == 0 {
				t.Errorf("beside a cache that %s, these sent chunks: %v", name, r.gets)
			}
		})
	}
}

func TestCodeCrossesAFullLineOnce(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		r := newRented(t, 2*findTimeout)
		if copies := r.readAll(t, 0, r.caches...); copies != 1 {
			t.Errorf("the owners sent %d copies", copies)
		}
	})
}

func TestReadersMayShareTheLinkOfACache(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		r := newRented(t, 30*time.Millisecond)
		r.readAll(t, 0, "u")
		readers := r.caches[1:]
		for _, node := range readers {
			r.stores[node].cfg.StallTimeout = 2 * time.Second // or it would cover all of so small a blob
		}
		r.onGet = func(_ string, _ int64, chunk []byte) error {
			time.Sleep(time.Duration(len(readers)*len(chunk)) * time.Second / minPullRate)
			return nil
		}
		if copies := r.readAll(t, 0, readers...); copies != 1 {
			t.Errorf("the owners sent %d copies", copies)
		}
	})
}
