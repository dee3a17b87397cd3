package caller

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// slowNode takes a while for each request, and records the payloads of each.
type slowNode struct {
	takes time.Duration
	// merged answers a request with many calls, if it is set.
	merged func(http.ResponseWriter, wire.Submissions)

	mu       sync.Mutex
	requests [][]string
}

func (n *slowNode) serve(w http.ResponseWriter, r *http.Request) {
	body := bufio.NewReader(r.Body)
	head, _ := body.ReadBytes('\n')
	var in wire.Submissions
	payloads := []string{string(head)}
	isMerged := strings.HasSuffix(r.URL.Path, "/submissions")
	if isMerged {
		payloads = nil
		_ = json.Unmarshal(head, &in)
		for _, call := range in.Calls {
			payload := make([]byte, call.Size)
			_, _ = io.ReadFull(body, payload)
			payloads = append(payloads, string(payload))
		}
	}
	n.mu.Lock()
	n.requests = append(n.requests, payloads)
	n.mu.Unlock()
	select {
	case <-time.After(n.takes):
	case <-r.Context().Done():
	}
	switch {
	case !isMerged:
		w.WriteHeader(http.StatusAccepted)
		_, _ = io.WriteString(w, `{"id": "alone"}`)
	case n.merged != nil:
		n.merged(w, in)
	default:
		_, _ = io.WriteString(w, "{}")
	}
}

func refuse(w http.ResponseWriter, code wire.Code, resend wire.Resend) {
	w.Header().Set(wire.HeaderError, string(code))
	w.WriteHeader(http.StatusBadRequest)
	_ = json.NewEncoder(w).Encode(wire.Problem{Code: code, Resend: resend})
}

// together submits the inputs 0 to n-1 in that order, without waiting between them.
func together(f *Function[int, int], n int, ctxOf func(int) context.Context) []error {
	errs := make([]error, n)
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { _, errs[i] = f.Submit(ctxOf(i), i, WithGroup(fmt.Sprint("g", i))) })
		synctest.Wait()
	}
	all.Wait()
	return errs
}

// inFakeTime is testenv.FakeTime, which this module cannot import. A test that uses it must not be parallel.
func inFakeTime(t *testing.T, test func(*testing.T)) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, test)
}

func plainly(int) context.Context { return context.Background() }

func TestSubmissionsShareARequestButNeverWaitLong(t *testing.T) {
	for takes, want := range map[time.Duration]time.Duration{time.Millisecond: 2 * time.Millisecond, time.Second: time.Second + linger} {
		inFakeTime(t, func(t *testing.T) {
			n := &slowNode{takes: takes}
			f, began := functionOn(t, n.serve), time.Now()
			if err := errors.Join(together(f, 1, plainly)...); err != nil || time.Since(began) != takes {
				t.Errorf("a lone call took %v: %v", time.Since(began), err)
			}
			began = time.Now()
			if err := errors.Join(together(f, 4, plainly)...); err != nil || time.Since(began) != want || fmt.Sprint(n.requests) != "[[0] [0] [1 2 3]]" {
				t.Errorf("the requests %v took %v: %v", n.requests, time.Since(began), err)
			}
			n.requests = nil
			together(f, 300, plainly)
			if len(n.requests) != 3 || len(n.requests[1]) != wire.MaxSubmissions || len(f.backend.(*remote).merger.lines) > 0 {
				t.Errorf("got %v", n.requests)
			}
		})
	}
}

func TestAMergedCallKeepsItsOptionsAndItsError(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		n := &slowNode{takes: time.Millisecond, merged: func(w http.ResponseWriter, in wire.Submissions) {
			second := in.Calls[1]
			_ = json.NewEncoder(w).Encode(wire.Submitted{Refused: []wire.RefusedSubmission{{ID: second.ID, Reason: second.Group, Code: wire.CodeTooLarge}}})
		}}
		errs := together(functionOn(t, n.serve), 4, plainly)
		if got := fmt.Sprint(errs); got != "[<nil> <nil> submit f: too_large: g2 <nil>]" || !errors.Is(errs[2], ErrInvalid) {
			t.Errorf("got %s", got)
		}
	})
}

func TestAMergedCallHasTheKeysThatItWouldHaveAlone(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		var got wire.Submission
		n := &slowNode{merged: func(w http.ResponseWriter, in wire.Submissions) {
			got = in.Calls[0]
			_, _ = io.WriteString(w, "{}")
		}}
		f, calls := functionOn(t, n.serve), []Submission[int]{{Input: 1}}
		if _, err := f.SubmitAll(t.Context(), calls, WithDedup("order 7 "), WithRoutingKey("\tann")); err != nil || got.Dedup != "order 7" || got.RoutingKey != "ann" {
			t.Errorf("got %+v: %v", got, err)
		}
		for _, option := range []Option{WithDedup("a\nb"), WithRoutingKey("a\nb")} {
			_, alone := f.Submit(t.Context(), 1, option)
			_, merged := f.SubmitAll(t.Context(), calls, option)
			if !errors.Is(alone, ErrInvalid) || !errors.Is(merged, ErrInvalid) {
				t.Errorf("a key with a line break: %v alone, and %v with others", alone, merged)
			}
		}
	})
}

func TestACallerWhoGivesUpLeavesTheOthersAlone(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		n := &slowNode{takes: time.Second}
		patience := []time.Duration{time.Hour, linger / 2, 2 * linger, time.Hour}
		errs := together(functionOn(t, n.serve), 4, func(i int) context.Context {
			ctx, cancel := context.WithTimeout(t.Context(), patience[i])
			t.Cleanup(cancel)
			return ctx
		})
		unsent := errors.Is(errs[1], context.DeadlineExceeded) && !errors.Is(errs[1], ErrUnknownOutcome)
		if !unsent || !errors.Is(errs[2], ErrUnknownOutcome) || errs[3] != nil || fmt.Sprint(n.requests) != "[[0] [2 3]]" {
			t.Errorf("got %v after the requests %v", errs, n.requests)
		}
	})
}

func TestARefusedRepeatLeavesTheOutcomeOfMergedCallsUnknown(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		var keys []string
		n := &slowNode{takes: time.Millisecond, merged: func(w http.ResponseWriter, in wire.Submissions) {
			if keys = append(keys, in.Key); len(keys) == 1 {
				refuse(w, wire.CodeUnavailable, wire.ResendIfIdempotent)
			} else {
				refuse(w, wire.CodeBadRequest, wire.ResendNo)
			}
		}}
		errs := together(functionOn(t, n.serve), 3, plainly)
		if !errors.Is(errs[1], ErrUnknownOutcome) || fmt.Sprint(n.requests) != "[[0] [1 2] [1 2]]" || len(slices.Compact(keys)) != 1 {
			t.Errorf("got %v after the requests %v", errs, n.requests)
		}
	})
}

func TestWaitTakesOneRequest(t *testing.T) {
	var requests []string
	f := functionOn(t, func(w http.ResponseWriter, r *http.Request) {
		requests = append(requests, r.URL.RawQuery)
		_ = json.NewEncoder(w).Encode(wire.Invocation{Status: "succeeded", Response: []byte("7")})
	})
	if out, err := f.Wait(t.Context(), "id"); out != 7 || err != nil || fmt.Sprint(requests) != "[response=true&wait=1s]" {
		t.Errorf("got %v, %v after the requests %v", out, err, requests)
	}
}
