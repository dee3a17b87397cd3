package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// countingProxy stands before a node, as a distant one.
type countingProxy struct {
	requests, packed atomic.Int64
	// losesNext drops the answer to the next packed request.
	losesNext atomic.Bool
}

func (p *countingProxy) start(t *testing.T, node string) (address string) {
	pass := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: node})
	transport := new(http.Transport)
	pass.Transport, pass.ErrorLog = transport, log.New(io.Discard, "", 0)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.requests.Add(1)
		isPacked := r.Header.Get("Content-Type") == wire.PackedType
		if isPacked {
			p.packed.Add(1)
		} else if r.Method == http.MethodPost {
			time.Sleep(20 * time.Millisecond) // sleeps as a link would, so that further calls find this one in flight
		}
		if isPacked && p.losesNext.CompareAndSwap(true, false) {
			pass.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		}
		pass.ServeHTTP(w, r)
	}))
	t.Cleanup(func() {
		server.Close()
		transport.CloseIdleConnections()
	})
	return server.URL
}

// together performs steps at the same time, and returns their outcomes.
func (u sdkUser) together(steps []step) []outcome {
	if !u.is("/go/") {
		args := make([]any, len(steps))
		for i, s := range steps {
			args[i] = s
		}
		return must[[]outcome](u, op("together", args...))
	}
	outcomes := make([]outcome, len(steps))
	var all sync.WaitGroup
	for i, s := range steps {
		all.Go(func() { outcomes[i] = u.try(s) })
	}
	all.Wait()
	return outcomes
}

// submitTogether submits n calls at the same time, all of which must be stored, and returns their IDs.
func (u sdkUser) submitTogether(n int, call func(i int) (payload, options fields)) []string {
	u.t.Helper()
	steps := make([]step, n)
	for i := range steps {
		payload, options := call(i)
		steps[i] = op("submit", "task", payload).with(options)
	}
	ids := make([]string, n)
	for i, o := range u.together(steps) {
		if err := json.Unmarshal(o.Value, &ids[i]); err != nil || o.Error != nil {
			u.t.Fatalf("call %d: %+v, %v", i, o.Error, err)
		}
	}
	return ids
}

func testMerging(t *testing.T, c clientCluster) {
	cases := map[string]func(sdkUser, *countingProxy){
		"options": mergeOptions, "errors": mergeErrors, "order": mergeOrder, "lost answer": mergeLostAnswer, "trip": countTrip,
		"duplicates": mergeDuplicates,
	}
	for _, name := range outsideClients {
		for title, test := range cases {
			t.Run(name+"/"+title, func(t *testing.T) {
				p := new(countingProxy)
				test(sdkUser{t, c.start(t, name, "COVEY_ADDR="+p.start(t, c.nodes[0].api), "COVEY_TOKEN="+c.token)}, p)
			})
		}
	}
}

func mergeOptions(u sdkUser, p *countingProxy) {
	const n = 60
	payload := func(i int) fields {
		if i == 30 { // too large to share a request
			return fields{"n": i, "text": strings.Repeat("x", 100<<10)}
		}
		return fields{"n": i, "text": strings.Repeat("ü", 5<<10)}
	}
	group := func(i int) string { return u.own(fmt.Sprint(i % 3)) }
	ids := u.submitTogether(n, func(i int) (fields, fields) {
		return payload(i), fields{"group": group(i), "priority": []string{"high", "low"}[i%2], "dedup": u.own(fmt.Sprint(min(i, n-2)))}
	})
	if p.packed.Load() == 0 || p.requests.Load() >= n {
		u.t.Errorf("%d calls have taken %d requests, of which %d were packed", n, p.requests.Load(), p.packed.Load())
	}
	if ids[n-1] != ids[n-2] || len(slices.Compact(slices.Sorted(slices.Values(ids)))) != n-1 {
		u.t.Errorf("only the last two calls have one key, but the IDs are %q", ids)
	}
	for _, i := range []int{0, 1, 29, 30, 31, n - 3} {
		u.want(op("wait", ids[i]), payload(i))
		u.want(op("status", ids[i]), fields{"group": group(i), "priority": []string{"high", "low"}[i%2]})
	}
	if u.is("/go/") { // it has no attributes
		return
	}
	ids = u.submitTogether(8, func(i int) (fields, fields) {
		return fields{"attribute": "user"}, fields{"attributes": fields{"user": fmt.Sprint("Zoë ", i)}}
	})
	for i, id := range ids {
		u.want(op("wait", id), fmt.Sprint("Zoë ", i))
	}
}

func mergeErrors(u sdkUser, _ *countingProxy) {
	var steps []step
	for i := range 20 { // only a node refuses a version's call with this delay
		steps = append(steps, op("submit", "task:1", i).with(fields{"group": u.own("group"), "delay": []int{day, 8 * day}[i%2]}), op("submit", "absent", i))
	}
	for i, o := range u.together(steps) {
		got := ""
		if o.Error != nil {
			got = o.Error.Type
		}
		if want := []string{"", "NotFound", "InvalidRequest", "NotFound"}[i%4]; got != want {
			u.t.Errorf("step %d: got %+v, want %q", i, o.Error, want)
		}
	}
	u.want(op("counts").on("group", u.own("group")), fields{"waiting": 10, "total": 10})
}

func mergeOrder(u sdkUser, _ *countingProxy) {
	ids := u.submitTogether(20, func(i int) (fields, fields) {
		return fields{"record": u.own("order"), "text": strings.Repeat("x", []int{1, 20 << 10, 1, 40 << 10}[i%4])}, fields{"key": u.own("key")}
	})
	var revisions []int
	for _, id := range ids {
		revisions = append(revisions, must[int](u, op("wait", id)))
	}
	group := u.own("debounce")
	ids = u.submitTogether(10, func(int) (fields, fields) {
		return nil, fields{"group": group, "dedup": group, "replace": true, "delay": day}
	})
	u.want(op("counts").on("group", group), fields{"waiting": 1, "cancelled": 9})
	if !u.is("/python-async/") && !u.is("/typescript/") { // threads have no order
		return
	}
	u.want(op("status", ids[9]), fields{"status": "waiting"})
	if !slices.IsSorted(revisions) {
		u.t.Errorf("the calls have written the revisions %v", revisions)
	}
}

func mergeLostAnswer(u sdkUser, p *countingProxy) {
	p.losesNext.Store(true)
	u.submitTogether(40, func(int) (fields, fields) { return nil, fields{"group": u.own("group"), "delay": day} })
	u.want(op("counts").on("group", u.own("group")), fields{"total": 40})
	if p.losesNext.Load() {
		u.t.Error("no answer was lost")
	}
}

func mergeDuplicates(u sdkUser, p *countingProxy) {
	p.losesNext.Store(true)
	var steps []step
	for i := range 40 {
		steps = append(steps, op("submit", "task", i).with(fields{"dedup": u.own(fmt.Sprint(i / 2)), "delay": day, "receipt": true}))
	}
	receipts := make([]receipt, len(steps))
	for i, o := range u.together(steps) {
		if err := json.Unmarshal(o.Value, &receipts[i]); err != nil {
			u.t.Fatalf("call %d: %+v, %v", i, o.Error, err)
		}
	}
	for pair := range slices.Chunk(receipts, 2) {
		if pair[0].ID != pair[1].ID || pair[0].Duplicate == pair[1].Duplicate {
			u.t.Errorf("two calls with one key have the receipts %+v", pair)
		}
	}
	if p.losesNext.Load() {
		u.t.Error("no request was packed")
	}
}

func countTrip(u sdkUser, p *countingProxy) {
	id := u.submit(fields{"n": 1}, nil)
	must[any](u, op("wait", id))
	before := p.requests.Load()
	u.want(op("wait", id), fields{"n": 1})
	if n := p.requests.Load() - before; n != 1 {
		u.t.Errorf("the wait has taken %d requests", n)
	}
}
