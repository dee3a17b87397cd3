package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// silentNetwork answers for all hosts, except for "b" while silent is set. A call of the function "slow" takes a minute.
type silentNetwork struct {
	silent atomic.Bool
	toB    atomic.Int64 // calls
}

func (n *silentNetwork) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Host == "b" && r.Method == http.MethodPost {
		n.toB.Add(1)
	}
	var takes time.Duration
	switch {
	case r.URL.Host == "b" && n.silent.Load():
		takes = 24 * time.Hour
	case r.URL.Path == functionPath("default", "slow", "invocations"):
		takes = time.Minute
	}
	if takes > 0 && !sleep(r.Context(), takes) {
		return nil, context.Cause(r.Context())
	}
	w := httptest.NewRecorder()
	w.Header().Set(wire.HeaderRequestID, "r")
	if r.URL.Path == "/v1/endpoints" {
		_, _ = w.WriteString(`{"items": [{"url": "https://a"}, {"url": "https://b"}]}`)
	}
	return w.Result(), nil
}

func onSilentNetwork(t *testing.T, cfg Config, test func(*testing.T, *Client, *silentNetwork)) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // see testenv.FakeTime; the tests are therefore not parallel
	synctest.Test(t, func(t *testing.T) {
		network := new(silentNetwork)
		cfg.Transport = network
		c, err := New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		test(t, c, network)
	})
}

func TestSilentNodeIsSkippedUntilAProbeSucceeds(t *testing.T) {
	for _, deadline := range []time.Duration{200 * time.Millisecond, time.Second, time.Hour} {
		onSilentNetwork(t, Config{Addresses: []string{"a", "b", "c"}}, func(t *testing.T, c *Client, network *silentNetwork) {
			var calls sync.WaitGroup
			defer calls.Wait()
			callsToB := func(d time.Duration) int64 {
				network.toB.Store(0)
				for range d / (100 * time.Millisecond) {
					calls.Go(func() {
						ctx, cancel := context.WithTimeout(t.Context(), deadline)
						defer cancel()
						_, _ = c.Invoke(ctx, &Call{Function: "f"})
					})
					time.Sleep(100 * time.Millisecond)
				}
				return network.toB.Load()
			}
			callsToB(time.Second)
			network.silent.Store(true)
			callsToB(4 * time.Second)
			if n := callsToB(2 * time.Minute); n > 0 {
				t.Errorf("with a deadline of %v, %d calls went to the silent node", deadline, n)
			}
			network.silent.Store(false)
			if callsToB(4*time.Second) == 0 {
				t.Error("the node gets no calls after its return")
			}
		})
	}
}

func TestResponseTimeoutSparesALongCallOnALivingNode(t *testing.T) {
	onSilentNetwork(t, Config{Addresses: []string{"a"}, ResponseTimeout: 10 * time.Second, MaxAttempts: 1}, func(t *testing.T, c *Client, _ *silentNetwork) {
		if _, err := c.Invoke(t.Context(), &Call{Function: "slow"}); err != nil {
			t.Error(err)
		}
	})
}

func TestDiscoveredNodeTakesOver(t *testing.T) {
	onSilentNetwork(t, Config{Addresses: []string{"b"}, ResponseTimeout: 10 * time.Second}, func(t *testing.T, c *Client, network *silentNetwork) {
		if err := c.Discover(t.Context()); err != nil || len(c.Addresses()) != 2 {
			t.Fatal(c.Addresses(), err)
		}
		network.silent.Store(true)
		if _, err := c.Invoke(t.Context(), &Call{Function: "f"}); err != nil {
			t.Error(err)
		}
	})
}

// roundTripFunc is a network that a test scripts.
type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestManyLongCallsShareOneProbe(t *testing.T) {
	onSilentNetwork(t, Config{Addresses: []string{"a"}, ResponseTimeout: 10 * time.Second, MaxAttempts: 1}, func(t *testing.T, c *Client, network *silentNetwork) {
		connection := make(chan struct{}, 1) // with MaxConns, probes have only one
		c.endpoints()[0].probe = &http.Client{Transport: roundTripFunc(func(r *http.Request) (*http.Response, error) {
			select {
			case connection <- struct{}{}:
			case <-r.Context().Done():
				return nil, r.Context().Err()
			}
			defer func() { <-connection }()
			if !sleep(r.Context(), 20*time.Millisecond) {
				return nil, r.Context().Err()
			}
			return network.RoundTrip(r)
		})}
		var calls sync.WaitGroup
		var failed atomic.Int64
		for range 1000 {
			calls.Go(func() {
				if _, err := c.Invoke(t.Context(), &Call{Function: "slow"}); err != nil {
					failed.Add(1)
				}
			})
		}
		calls.Wait()
		if n := failed.Load(); n > 0 {
			t.Errorf("%d calls gave up on a healthy node", n)
		}
	})
}

func TestOthersShareTheCallsOfASkippedNodeEvenly(t *testing.T) {
	onSilentNetwork(t, Config{Addresses: []string{"a", "b", "c"}}, func(t *testing.T, c *Client, _ *silentNetwork) {
		c.endpoints()[1].markFailed()
		picked := map[string]int{}
		for range 60 {
			picked[c.pick(c.endpoints(), nil).prefix]++
		}
		if picked["https://a"] != 30 || picked["https://c"] != 30 {
			t.Error(picked)
		}
	})
}

// rebootedNode resets each of its stale connections when a request uses it.
type rebootedNode struct {
	silentNetwork
	stale atomic.Int64
}

func (n *rebootedNode) CloseIdleConnections() { n.stale.Store(0) }

func (n *rebootedNode) RoundTrip(r *http.Request) (*http.Response, error) {
	if n.stale.Add(-1) >= 0 {
		return nil, io.ErrUnexpectedEOF
	}
	return n.silentNetwork.RoundTrip(r)
}

func TestFailureDiscardsTheNodesIdleConnections(t *testing.T) {
	onSilentNetwork(t, Config{Addresses: []string{"a"}, MaxAttempts: 1}, func(t *testing.T, c *Client, _ *silentNetwork) {
		node := new(rebootedNode)
		node.stale.Store(100)
		c.endpoints()[0].http.Transport = node
		for i := range 2 {
			if _, err := c.Invoke(t.Context(), &Call{Function: "f"}); (err == nil) != (i > 0) {
				t.Errorf("call %d: %v", i+1, err)
			}
		}
	})
}

func TestEndedContextIsNoOutage(t *testing.T) {
	onSilentNetwork(t, Config{Addresses: []string{"b"}}, func(t *testing.T, c *Client, network *silentNetwork) {
		network.silent.Store(true)
		expired, cancelExpired := context.WithTimeout(t.Context(), 0)
		defer cancelExpired()
		abandoned, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Millisecond, cancel) // while it connects
		for _, ctx := range []context.Context{expired, abandoned} {
			if _, err := c.Invoke(ctx, &Call{Function: "f"}); !errors.Is(err, ctx.Err()) || errors.Is(err, ErrUnavailable) {
				t.Errorf("got %v", err)
			}
		}
	})
}

func TestWaitOutlastsAnOutageThatLosesAnAnswer(t *testing.T) {
	onSilentNetwork(t, Config{Addresses: []string{"a"}}, func(t *testing.T, c *Client, _ *silentNetwork) {
		requests := 0
		c.endpoints()[0].http.Transport = roundTripFunc(func(r *http.Request) (*http.Response, error) {
			requests++
			w := httptest.NewRecorder()
			switch {
			case requests == 1:
				_, _ = w.WriteString(`{"status": "running"}`)
			case requests == 2: // the node dies in the middle of its answer
				_, _ = w.WriteString(`{"stat`)
			case requests < 50:
				return nil, io.ErrClosedPipe
			default:
				_, _ = w.WriteString(`{"status": "succeeded"}`)
			}
			return w.Result(), nil
		})
		if _, err := c.WaitInvocation(t.Context(), "", "id"); err != nil {
			t.Error(err)
		}
	})
}

func TestDiscoverForgetsANodeThatHasLeft(t *testing.T) {
	onSilentNetwork(t, Config{Addresses: []string{"a"}, Fallbacks: []string{"f"}}, func(t *testing.T, c *Client, _ *silentNetwork) {
		for _, node := range []string{"https://old", "https://new", "https://new"} {
			c.endpoints()[0].http.Transport = roundTripFunc(func(*http.Request) (*http.Response, error) {
				w := httptest.NewRecorder()
				_, _ = w.WriteString(`{"items": [{"url": "https://a"}, {"url": "` + node + `"}]}`)
				return w.Result(), nil
			})
			if err := c.Discover(t.Context()); err != nil || !slices.Equal(c.Addresses(), []string{"https://a", "https://f", node}) {
				t.Error(c.Addresses(), err)
			}
		}
	})
}
