package loadgen

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func serve(t *testing.T, h http.HandlerFunc) string {
	t.Helper()
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return strings.TrimPrefix(s.URL, "http://")
}

func echo(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	_, _ = w.Write(body)
}

func TestRunSendsExactlyTheCallsAsked(t *testing.T) {
	t.Parallel()
	var seen atomic.Int64
	addr := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Test") != "yes" || r.URL.Path != "/p" {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		seen.Add(1)
		echo(w, r)
	})
	r, err := Run(t.Context(), Load{Addr: addr, Path: "/p", Header: []string{"X-Test: yes"}, Body: make([]byte, 100), WantBody: 100, Callers: 4, Duration: time.Minute, Calls: 103})
	if err != nil {
		t.Fatal(err)
	}
	if r.Calls != 103 || r.Errors != 0 || seen.Load() != 103 {
		t.Errorf("%d calls, %d errors (%v), %d seen; want 103", r.Calls, r.Errors, r.FirstError, seen.Load())
	}
	if r.P50 <= 0 || r.P99 < r.P50 || r.PerSecond() <= 0 || r.CPUPerCall() <= 0 {
		t.Errorf("implausible figures: %+v", r)
	}
}

func TestRunCountsBadResponsesAsErrors(t *testing.T) {
	t.Parallel()
	var n atomic.Int64
	addr := serve(t, func(w http.ResponseWriter, r *http.Request) {
		switch n.Add(1) % 4 {
		case 0:
			http.Error(w, "no capacity", http.StatusTooManyRequests)
		case 1:
			_, _ = io.WriteString(w, "short")
		case 2:
			panic(http.ErrAbortHandler) // cuts the connection
		default:
			echo(w, r)
		}
	})
	r, err := Run(t.Context(), Load{Addr: addr, Body: make([]byte, 10), WantBody: 10, Callers: 1, Duration: time.Minute, Calls: 40})
	if err != nil {
		t.Fatal(err)
	}
	if r.Calls != 10 || r.Errors != 30 || r.FirstError == nil {
		t.Errorf("%d calls, %d errors (%v); want 10 and 30", r.Calls, r.Errors, r.FirstError)
	}
}

func TestRunStopsAfterDuration(t *testing.T) {
	t.Parallel()
	var r Result
	// On a busy machine, a short run can end before its first call.
	for d := 50 * time.Millisecond; r.Calls+r.Errors == 0 && d < time.Minute; d *= 4 {
		var err error
		if r, err = Run(t.Context(), Load{Addr: serve(t, echo), WantBody: 0, Callers: 2, Duration: d}); err != nil {
			t.Fatal(err)
		}
	}
	if r.Calls == 0 || r.Errors != 0 {
		t.Errorf("%d calls, %d errors (%v)", r.Calls, r.Errors, r.FirstError)
	}
}

func TestRunRefusesALoadWithoutBounds(t *testing.T) {
	t.Parallel()
	if _, err := Run(t.Context(), Load{}); err == nil {
		t.Error("an empty load was run")
	}
}

func TestPercentile(t *testing.T) {
	t.Parallel()
	var xs []time.Duration
	if got := Percentile(xs, 0.5); got != 0 {
		t.Errorf("of nothing: %v", got)
	}
	for i := range 100 {
		xs = append(xs, time.Duration(i+1))
	}
	for p, want := range map[float64]time.Duration{0: 1, 0.5: 50, 0.99: 99, 1: 100} {
		if got := Percentile(xs, p); got != want {
			t.Errorf("p%v = %v, want %v", p, got, want)
		}
	}
}

func TestOpenSendsCallsWhileEarlierOnesWait(t *testing.T) {
	t.Parallel()
	const calls = 20
	var seen atomic.Int64
	all := make(chan struct{})
	addr := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if seen.Add(1) == calls {
			close(all)
			http.Error(w, "no capacity", http.StatusTooManyRequests)
			return
		}
		select {
		case <-all:
			echo(w, r)
		case <-t.Context().Done():
		}
	})
	load := Load{Addr: addr, Body: []byte("ping"), WantBody: -1, Callers: calls}
	good := 0
	for i, o := range Open(t.Context(), load, Schedule{Rate: 1000, Calls: calls, Timeout: time.Minute}) {
		if o.Due != time.Duration(i)*time.Millisecond {
			t.Errorf("call %d was due at %v", i, o.Due)
		}
		if o.Err == nil && string(o.Body) == "ping" {
			good++
		}
	}
	if good != calls-1 {
		t.Errorf("%d calls succeeded, want %d", good, calls-1)
	}
}

func TestOpenGivesUpOnAHungServer(t *testing.T) {
	t.Parallel()
	addr := serve(t, func(http.ResponseWriter, *http.Request) { <-t.Context().Done() })
	outcomes := Open(t.Context(), Load{Addr: addr, Callers: 1}, Schedule{Rate: 1000, Calls: 3, Timeout: 10 * time.Millisecond})
	if len(outcomes) != 3 {
		t.Fatalf("%d outcomes, want 3", len(outcomes))
	}
	for i, o := range outcomes {
		if o.Err == nil {
			t.Errorf("call %d succeeded", i)
		}
	}
}

func TestReplaySendsEachBodyOverOneConnection(t *testing.T) {
	t.Parallel()
	requests := []Request{{Body: []byte("a longer one")}, {Due: time.Millisecond, Body: []byte("short")}}
	outcomes := Replay(t.Context(), Load{Addr: serve(t, echo), WantBody: -1, Callers: 1}, requests, time.Minute)
	for i, want := range requests {
		if got := outcomes[i]; got.Err != nil || string(got.Body) != string(want.Body) {
			t.Errorf("got %q, %v, want %q", got.Body, got.Err, want.Body)
		}
	}
}

func TestReplayDoesNotReuseAConnectionThatTheServerCloses(t *testing.T) {
	t.Parallel()
	addr := serve(t, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Connection", "close") })
	for i, o := range Replay(t.Context(), Load{Addr: addr, Callers: 1}, make([]Request, 3), time.Minute) {
		if o.Err != nil {
			t.Errorf("call %d: %v", i, o.Err)
		}
	}
}

func TestRunSendsItsHostAndReadsChunkedResponses(t *testing.T) {
	t.Parallel()
	addr := serve(t, func(w http.ResponseWriter, r *http.Request) {
		for range 2 {
			_, _ = io.WriteString(w, r.Host)
			w.(http.Flusher).Flush()
		}
	})
	r, err := Run(t.Context(), Load{Addr: addr, Host: "a.test", WantBody: 12, Callers: 1, Duration: time.Minute, Calls: 3})
	if err != nil || r.Calls != 3 {
		t.Errorf("got %+v, %v; want 3 calls", r, err)
	}
}
