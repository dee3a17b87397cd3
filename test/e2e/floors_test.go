package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// partner is a server with a pool of places. A request for a path that begins with "hang" is never answered.
type partner struct {
	places  chan struct{}
	query   time.Duration
	refuses bool

	mu sync.Mutex
	// inside counts the healthy requests that wait or work, and crowds has its value at each arrival.
	inside int
	crowds []int
	// triedAt is when an event last had its first attempt, and doneThen how many were done by then.
	triedAt  time.Time
	doneThen int
	// done and refused hold paths. abandoned counts for each path how often its caller has left.
	done, refused map[string]bool
	abandoned     map[string]int
}

func (p *partner) locked(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

func (p *partner) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path := r.URL.Path[1:]
	places := p.places
	if strings.HasPrefix(path, "hang") {
		places = nil
	} else {
		full := false
		p.locked(func() {
			full = p.refuses && p.inside >= cap(places)
			if _, tried := p.refused[path]; !tried {
				p.triedAt, p.doneThen = time.Now(), len(p.done)
			}
			p.refused[path] = p.refused[path] || full
			p.inside++
			p.crowds = append(p.crowds, p.inside)
		})
		defer p.locked(func() { p.inside-- })
		if full {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
	}
	select {
	case places <- struct{}{}:
		time.Sleep(p.query) // sleeps as a query would
		<-places
		p.locked(func() { p.done[path] = true })
	case <-r.Context().Done():
		p.locked(func() { p.abandoned[path]++ })
	}
}

// The floors of events/window/floors_test.go, with three real nodes and default settings. The server
// counts the calls in its line, which says how much longer they take whatever the machine's speed.
func TestIntegrationQueuesKeepTheirFloors(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	c := newCluster(t, 3)
	c.awaitHealthy(3, formTime)
	operator{t, c.nodes[0].dir}.do(approveLoopback)
	program := t.TempDir() + "/webhook"
	shell(t, `CGO_ENABLED=0 go build -o "$1" ../fixtures/webhook`, program)

	const ms = time.Millisecond
	for app, w := range map[string]struct {
		queues, events, hanging, places int
		query, timeout                  time.Duration
		// apart puts each queue into an app of its own.
		refuses, apart bool
	}{
		"one-queue":  {queues: 1, events: 1500, places: 12, query: 200 * ms, timeout: 10 * time.Second},
		"two-queues": {queues: 2, events: 900, places: 8, query: 200 * ms, timeout: 10 * time.Second},
		"two-apps":   {queues: 2, events: 1200, places: 16, query: 300 * ms, timeout: 10 * time.Second, apart: true},
		"slow-calls": {queues: 2, events: 400, places: 20, query: 2 * time.Second, timeout: 30 * time.Second},
		"refusals":   {queues: 1, events: 800, places: 10, query: 500 * ms, timeout: 30 * time.Second, refuses: true},
		"hanging":    {queues: 1, events: 20, hanging: 300, places: 100, timeout: 10 * time.Second},
	} {
		t.Run(app, func(t *testing.T) {
			t.Parallel()
			p := &partner{
				places: make(chan struct{}, w.places), query: w.query, refuses: w.refuses,
				done: map[string]bool{}, refused: map[string]bool{}, abandoned: map[string]int{},
			}
			server := httptest.NewServer(p)
			defer server.Close()
			defer server.CloseClientConnections()
			o := operator{t, c.nodes[0].dir}
			queues := []string{"a", "b"}[:w.queues]
			appOf := func(queue string) string {
				if w.apart && queue != "a" {
					return app + "-" + queue
				}
				return app
			}
			for _, q := range queues {
				app := appOf(q)
				o.do("deploy %s %s --app %s --runtime go --timeout %v --set network=%s --env PARTNER_URL=%s", q, program, app, w.timeout, server.Listener.Addr(), server.URL)
				o.do("queue create %s --app %s", q, app)
				o.do("trigger create %[1]s %[1]s --queue %[1]s --app %s", q, app)
			}
			defer o.do("queue purge a --app %s --yes", app)
			send := func(queue, prefix string, count int) {
				var all []wire.Publication
				for i := range count {
					all = append(all, wire.Publication{Event: wire.Event{ContentType: "application/json", Text: fmt.Sprintf(`"%s%d"`, prefix, i)}})
				}
				for some := range slices.Chunk(all, 100) {
					_, err := c.client().Publish(t.Context(), appOf(queue), "queue", queue, some...)
					check(t, err)
				}
			}
			await := func(count int) {
				testenv.Within(t, 5*time.Minute, fmt.Sprint(count, " events are done"), func() (err error) {
					p.locked(func() {
						if len(p.done) < count {
							err = fmt.Errorf("%d are", len(p.done))
						}
					})
					return err
				})
			}
			began := time.Now()
			send("a", "hang", w.hanging)
			for i, q := range queues {
				send(q, q, w.events)
				await(i*w.events + min(5*w.places, w.events)) // the next queue meets a full pool
			}
			await(w.queues * w.events)
			p.locked(func() { p.judge(t, w.hanging > 0, p.triedAt.Sub(began)) })
		})
	}
}

// judge checks the floors once the healthy events are done.
func (p *partner) judge(t *testing.T, hanging bool, took time.Duration) {
	for path, n := range p.abandoned {
		if !strings.HasPrefix(path, "hang") || n >= 3 {
			t.Errorf("%s has timed out %d times before the last healthy event was done", path, n)
		}
	}
	var slowdown, busy, refused float64
	for _, inside := range p.crowds {
		ratio := float64(inside) / float64(cap(p.places))
		slowdown += max(ratio, 1) / float64(len(p.crowds))
		busy += min(ratio, 1) / float64(len(p.crowds))
	}
	for _, was := range p.refused {
		if was {
			refused += 1 / float64(len(p.done))
		}
	}
	working := p.query * time.Duration(p.doneThen) / time.Duration(cap(p.places))
	t.Logf("all had begun after %v: the mean call took %.1f times as long, the pool worked %.0f %% of the time, and refused %.0f %% of the events",
		took.Round(100*time.Millisecond), slowdown, 100*working.Seconds()/took.Seconds(), 100*refused)
	median := float64(slices.Sorted(slices.Values(p.crowds))[len(p.crowds)/2]) / float64(cap(p.places))
	idle := busy < 0.8 && !hanging && !p.refuses // only a line shows that the pool is full
	if median > 4 || refused > 0.5 || idle {
		t.Errorf("the median call met %.1f calls for each place; %.0f %% of the places were taken, and %.0f %% of the events refused", median, 100*busy, 100*refused)
	}
}
