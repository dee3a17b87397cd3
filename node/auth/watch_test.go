package auth

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/test/testenv"
)

func TestWatchEndsOnlyRequestsThatLostTheirCredential(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		var revoked atomic.Bool
		var ended atomic.Int32
		ctx, w := NewWatch(t.Context(), func(state.TokenID) bool { return !revoked.Load() }, func() { ended.Add(1) })
		expect := func(when string, want int32) {
			<-time.After(2 * recheckEvery)
			if got := ended.Swap(0); got != want {
				t.Errorf("%s: ended %d times, want %d", when, got, want)
			}
		}
		Track(ctx, Principal{ID: "a"})
		expect("while valid", 0)
		revoked.Store(true)
		expect("once revoked", 1)
		Track(ctx, Principal{ID: "a"})
		w.Stop()
		expect("after the request", 0)
		Track(ctx, Principal{ID: LocalID})
		expect("the node's own token", 0)
	})
}
