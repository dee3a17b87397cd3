package e2e

import (
	"bytes"
	"context"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/testenv"
)

// testPatience checks how long the clients wait, and what they say when they give up.
func testPatience(t *testing.T, c clientCluster) {
	cases := map[string]func(*testing.T, clientCluster, string){
		"silence": giveUpOnSilence, "no node": giveUpWithoutNode, "holds": holdBriefly, "many waits": waitAmongMany,
		"stored": func(t *testing.T, c clientCluster, name string) { repeatSubmissions(t, c, name, false) },
		"late":   func(t *testing.T, c clientCluster, name string) { repeatSubmissions(t, c, name, true) },
	}
	var all sync.WaitGroup // these mostly wait, so they do not take the places of parallel tests
	for _, name := range outsideClients {
		all.Go(func() {
			for title, test := range cases {
				t.Run(name+"/"+title, func(t *testing.T) { test(t, c, name) })
			}
		})
	}
	all.Wait()
}

// behind starts a client whose requests go to serve, which may pass them on to the first node.
func (c clientCluster) behind(t *testing.T, name string, serve func(node http.Handler, w http.ResponseWriter, r *http.Request)) sdkUser {
	node := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: c.nodes[0].api})
	transport := new(http.Transport)
	node.Transport, node.ErrorLog = transport, log.New(io.Discard, "", 0)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { serve(node, w, r) }))
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
		transport.CloseIdleConnections()
	})
	return sdkUser{t, c.start(t, name, "COVEY_ADDR="+server.URL, "COVEY_TOKEN="+c.token)}
}

func giveUpOnSilence(t *testing.T, c clientCluster, name string) {
	var attempts atomic.Int64
	u := c.behind(t, name, func(_ http.Handler, _ http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			attempts.Add(1)
		}
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	})
	if err := u.fails(op("submit", "task", 1), "OutcomeUnknown"); err.RetryID == "" || !strings.Contains(err.Message, err.RetryID) || attempts.Load() > 3 {
		t.Errorf("got %+v after %d attempts", err, attempts.Load())
	}
}

func giveUpWithoutNode(t *testing.T, c clientCluster, name string) {
	u := sdkUser{t, c.start(t, name, "COVEY_ADDR="+loopback.Address(t), "COVEY_TOKEN="+c.token)}
	const id = "01ARZ3NDEKTSV4RRFFQ69G5FAV"
	if o := u.try(op("submit", "task", 1).with(fields{"timeout": 0.3})); o.Error == nil || !o.Error.NotStarted || o.Error.RetryID != "" {
		t.Errorf("a call that no node has got: %+v", o.Error)
	}
	if err := u.fails(op("submit", "task", 1).with(fields{"timeout": 0.3, "retry_id": id}), "OutcomeUnknown"); err.RetryID != id {
		t.Errorf("a repeat that no node has got: %+v", err)
	}
	u.fails(op("submit", "task", 1).with(fields{"retry_id": "mine"}), "InvalidRequest")
	if name != "go" { // its errors do not say whether a request has started
		if err := u.fails(op("wait", id), "Unavailable"); err.NotStarted {
			t.Errorf("a failed wait: %+v", err)
		}
	}
}

// repeatSubmissions loses the answers to a lone request and to merged ones. If they are late, the node gets them only after their repeats.
func repeatSubmissions(t *testing.T, c clientCluster, name string, late bool) {
	var (
		mu     sync.Mutex
		held   []func()
		losing atomic.Bool
	)
	deliver := func() {
		mu.Lock()
		defer mu.Unlock()
		for _, send := range held {
			send()
		}
	}
	u := c.behind(t, name, func(node http.Handler, w http.ResponseWriter, r *http.Request) {
		if !losing.Load() || r.Method != http.MethodPost {
			node.ServeHTTP(w, r)
			return
		}
		body, _ := io.ReadAll(r.Body)
		saved := r.Clone(context.Background())
		saved.Body = io.NopCloser(bytes.NewReader(body))
		mu.Lock()
		held = append(held, func() { node.ServeHTTP(httptest.NewRecorder(), saved) })
		mu.Unlock()
		<-r.Context().Done()
	})
	group := u.own("group")
	must[any](u, op("counts").on("group", group))
	steps := make([]step, 8)
	for i := range steps {
		steps[i] = op("submit", "task", i).with(fields{"group": group, "delay": day, "timeout": 3})
	}
	steps[7].Options["dedup"] = group
	losing.Store(true)
	outcomes := u.together(steps)
	losing.Store(false)
	if !late {
		deliver()
	}
	for i, o := range outcomes {
		if o.Error == nil || o.Error.Type != "OutcomeUnknown" {
			t.Fatalf("call %d: %+v", i, o.Error)
		}
		delete(steps[i].Options, "timeout")
		steps[i].Options["retry_id"], steps[i].Options["receipt"] = o.Error.RetryID, true
		for range 2 {
			u.want(steps[i], fields{"id": o.Error.RetryID, "duplicate": false})
		}
	}
	if late {
		deliver()
	}
	u.want(op("counts").on("group", group), fields{"total": len(steps)})
}

// holdBriefly stands in for a load balancer, which gives a response 15 seconds.
func holdBriefly(t *testing.T, c clientCluster, name string) {
	var requests atomic.Int64
	u := c.behind(t, name, func(node http.Handler, w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		if hold, err := time.ParseDuration(query.Get("wait")); err == nil {
			if n := requests.Add(1); hold > 10*time.Second || n == 1 && hold > time.Second {
				t.Errorf("request %d asks for a hold of %v", n, hold)
			}
			query.Set("wait", "1ms")
			r.URL.RawQuery = query.Encode()
		}
		node.ServeHTTP(w, r)
	})
	id := u.submit(nil, fields{"delay": day})
	var waiting sync.WaitGroup
	defer waiting.Wait()
	waiting.Go(func() { u.fails(op("wait", id), "Cancelled") })
	testenv.Until(t, "the holds have grown", func() bool { return requests.Load() > 7 })
	u.want(op("cancel", id), true)
}

func waitAmongMany(t *testing.T, c clientCluster, name string) {
	if name != "python-async" && name != "typescript" { // the other drivers have too few threads, or no limit
		return
	}
	var held atomic.Int64
	release := make(chan struct{})
	u := c.behind(t, name, func(node http.Handler, w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "/groups/") && r.URL.Query().Get("wait") != "1ms" {
			held.Add(1)
			select {
			case <-release:
			case <-r.Context().Done():
			}
		}
		node.ServeHTTP(w, r)
	})
	finished, parked := u.submit(fields{"n": 1}, nil), u.submit(nil, fields{"group": u.own("group"), "delay": day})
	must[any](u, op("wait", finished))
	var waiting sync.WaitGroup
	defer waiting.Wait()
	defer close(release)
	for range 270 {
		waiting.Go(func() { u.want(op("wait").on("group", u.own("group")), fields{"cancelled": 1}) })
	}
	testenv.Until(t, "the waits have taken all places", func() bool { return held.Load() >= 256 })
	u.want(op("wait", finished).with(fields{"timeout": 10}), fields{"n": 1})
	u.want(op("cancel", parked), true)
}
