package dispatch

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/prefetch"
	"github.com/covey-dev/covey/plugins"
)

// storedCalls accepts calls whose payloads of size bytes each take fetch to arrive. It returns the number of fetches.
func (b *fixture) storedCalls(t *testing.T, count, size int, fetch time.Duration) *atomic.Int32 {
	fetches := new(atomic.Int32)
	b.opening = func(context.Context) {
		fetches.Add(1)
		time.Sleep(fetch)
	}
	payload := make([]byte, size)
	digest := fmt.Sprintf("%x", sha256.Sum256(payload))
	b.blobs[digest] = payload
	for i := range count {
		b.accept(t, &eventspb.Message{Id: fmt.Sprint("r", i), TimeUnixMs: time.Now().UnixMilli(), Blob: digest, BlobBytes: int64(size)})
	}
	return fetches
}

func TestNextPayloadArrivesWhileACallRuns(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.limited(1, time.Second)
		fetches := b.storedCalls(t, 20, 1<<20, time.Second)
		for range 220 {
			time.Sleep(100 * time.Millisecond)
			if held := b.held(asyncF); held > 4 { // one may be about to go back
				t.Errorf("the node holds %d events for one place", held)
			}
		}
		if left := len(b.left(asyncF)); left > 0 || fetches.Load() != 20 {
			t.Errorf("%d of 20 calls are left, after %d fetches", left, fetches.Load())
		}
	})
}

func TestSingleAttemptFetchesNothingAhead(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.rule.Retry.Attempts = 1
		b.limited(1, time.Minute)
		fetches := b.storedCalls(t, 5, 1<<20, time.Second)
		time.Sleep(30 * time.Second)
		if held := b.held(asyncF); held != 1 || fetches.Load() != 1 {
			t.Errorf("the node holds %d events, and has fetched %d", held, fetches.Load())
		}
		time.Sleep(5 * time.Minute)
		if left := len(b.left(asyncF)); left > 0 || fetches.Load() != 5 {
			t.Errorf("%d of 5 calls are left, after %d fetches", left, fetches.Load())
		}
	})
}

func TestFetchesAreBoundedInBytes(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.d.cfg.Budget = nil
		b.limited(100, 10*time.Second)
		fetches := b.storedCalls(t, 50, prefetch.FetchBytes/4, time.Minute)
		defer time.Sleep(time.Hour) // for the fetches
		time.Sleep(30 * time.Second)
		if held := b.held(asyncF); held != 2 || fetches.Load() != 2 {
			t.Errorf("before its first call, the node holds %d events, and fetches %d", held, fetches.Load())
		}
		time.Sleep(time.Minute)
		if held := b.held(asyncF); held != 4 || fetches.Load() != 2+4 {
			t.Errorf("with room for all, the node holds %d events, and has begun %d fetches", held, fetches.Load())
		}
	})
}

func TestFetchedEventGoesBackOnlyForAnIdleNode(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.limited(1, time.Hour)
		fetches := b.storedCalls(t, 3, 1<<20, time.Second)
		time.Sleep(10 * time.Minute)
		if held := b.held(asyncF); held != 3 || fetches.Load() != 3 {
			t.Fatalf("the node holds %d events, and has fetched %d", held, fetches.Load())
		}
		b.fakeBroker.mu.Lock()
		b.idlePeer = true
		b.fail = func(txn *eventspb.Txn) error {
			txn.GetSettles()[0].DelayMs = time.Hour.Milliseconds() // the other node has it
			return nil
		}
		b.fakeBroker.mu.Unlock()
		time.Sleep(time.Second)
		if held := b.held(asyncF); held != 1 {
			t.Errorf("beside an idle node, this one holds %d events", held)
		}
	})
}

func TestNextCallBeginsWhileAResultIsStored(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.limited(1, time.Second)
		b.commitTime = 900 * time.Millisecond
		for i := range 20 {
			b.call(t, fmt.Sprint("r", i), nil)
		}
		time.Sleep(24 * time.Second)
		if left := len(b.left(asyncF)); left > 0 {
			t.Errorf("%d of 20 calls are left", left)
		}
	})
}

func TestNodeStopsLeasingWhileTooManyResultsWait(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.limited(1, time.Second)
		limited := b.invoke
		body := []byte(strings.Repeat("x", 4<<20))
		var finished atomic.Int32
		b.invoke = func(ctx context.Context, req *plugins.Call) (*plugins.Result, error) {
			resp, err := limited(ctx, req)
			if err == nil {
				finished.Add(1)
				resp.Body = body
			}
			return resp, err
		}
		b.fail = func(txn *eventspb.Txn) error {
			if len(txn.GetPuts()) > 0 {
				return context.DeadlineExceeded
			}
			return nil
		}
		for i := range 30 {
			b.call(t, fmt.Sprint("r", i), nil)
		}
		time.Sleep(time.Minute)
		// The node leases one call ahead. If it has got that before the last result, the call still runs.
		if got, want := int(finished.Load()), prefetch.StoringBytes/len(body)+1; got != want && got != want+1 {
			t.Errorf("%d results wait to be stored, want %d or one more", got, want)
		}
	})
}

func TestLostNodesAreNoAttempts(t *testing.T) {
	for _, tc := range []struct {
		name                     string
		attempts, losses, errors int
		status                   string
		calls                    int
	}{
		{"all attempts remain", 3, MaxLosses - 1, 2, StatusSucceeded, MaxLosses + 2},
		{"and no more", 3, 2, 3, StatusFailed, 5},
		{"an input that crashes its nodes ends", 100, 100, 0, StatusFailed, MaxLosses},
		{"a single attempt never repeats", 1, 1, 0, StatusFailed, 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				b.rule.Retry.Attempts = tc.attempts
				b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
					if b.invoked() <= tc.losses {
						return nil, &plugins.UnknownOutcomeError{Err: plugins.ErrLinkBroken}
					}
					if b.invoked() <= tc.losses+tc.errors {
						return &plugins.Result{FunctionError: &plugins.FunctionError{Message: "no"}}, nil
					}
					return &plugins.Result{}, nil
				}
				b.call(t, "r1", nil)
				time.Sleep(time.Hour)
				synctest.Wait()
				if r := b.result(t, "r1"); r.Status != tc.status || b.invoked() != tc.calls || int(r.Attempts) != max(min(tc.errors+1, tc.attempts), 1) {
					t.Errorf("after %d calls: %+v", b.invoked(), r)
				}
			})
		})
	}
}
