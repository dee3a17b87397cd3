package client

import (
	"net/http"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestTransfersTakeTheLeastBusyOfTheGoodPaths(t *testing.T) {
	t.Parallel()
	now := time.Now()
	slow := func(samples int, at time.Time) func(*path) {
		return func(p *path) { *p = path{endpoint: p.endpoint, rate: 1e6, samples: samples, measured: at} }
	}
	for _, c := range []struct {
		name   string
		change func(idle *path)
		want   int
	}{
		{"equal", func(*path) {}, 1},
		{"at another site", func(p *path) { p.roundTrip = 30 * time.Millisecond }, 0},
		{"slow", slow(2, now), 0},
		{"slow once", slow(1, now), 1},
		{"slow long ago", slow(2, now.Add(-shunFor)), 1},
		{"has failed", func(p *path) { p.markFailed() }, 0},
		{"on this machine", func(p *path) { p.local.Store(true) }, -1},
	} {
		paths := []*path{{endpoint: &endpoint{http: new(http.Client)}, transfers: 2, rate: 1e7, measured: now}, {endpoint: &endpoint{http: new(http.Client)}}}
		c.change(paths[1])
		if got := slices.Index(paths, bestPath(paths, nil, now)); got != c.want {
			t.Errorf("%s: path %d, want %d", c.name, got, c.want)
		}
	}
}

func TestTransfersAvoidANodeOnlyWhileAnotherIsGood(t *testing.T) {
	t.Parallel()
	idle, busy, far := &path{endpoint: new(endpoint)}, &path{endpoint: new(endpoint), transfers: 2}, &path{endpoint: new(endpoint), roundTrip: time.Second}
	paths := []*path{idle, busy, far}
	if got := bestPath(paths, []*endpoint{idle.endpoint}, time.Now()); got != busy {
		t.Errorf("with one to avoid, got %+v", got)
	}
	if got := bestPath(paths, []*endpoint{idle.endpoint, busy.endpoint}, time.Now()); got != idle {
		t.Errorf("with all near ones to avoid, got %+v", got)
	}
}

// delayedNodes answers each request after the delay of its host.
type delayedNodes func(host string) time.Duration

func (delay delayedNodes) RoundTrip(r *http.Request) (*http.Response, error) {
	if !sleep(r.Context(), delay(r.URL.Hostname())) {
		return nil, r.Context().Err()
	}
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

func TestNodeWhoseLinkWasFullIsNotFarForGood(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // see testenv.FakeTime
	synctest.Test(t, func(t *testing.T) {
		emptied := time.Now().Add(3 * time.Second)
		c, err := New(Config{Addresses: []string{"idle:1", "busy:1"}, Transport: delayedNodes(func(host string) time.Duration {
			if host == "busy" && time.Now().Before(emptied) {
				return 50 * time.Millisecond
			}
			return time.Millisecond
		})})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		s := newSpread(c)
		defer s.close()
		for _, want := range []string{"https://idle:1", "https://busy:1"} {
			if via, _ := s.route(nil); via.prefix != want {
				t.Errorf("got %s, want %s", via.prefix, want)
			}
			sleep(t.Context(), 5*time.Second)
		}
	})
}
