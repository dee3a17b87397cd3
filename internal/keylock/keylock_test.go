package keylock

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
)

func TestLocksExcludeInAnyOrderAndLeaveNothing(t *testing.T) {
	t.Parallel()
	var set Set
	var holders atomic.Int32
	var all sync.WaitGroup
	for _, keys := range slices.Repeat([][]string{{"a", "b"}, {"b", "a", "b"}}, 100) {
		all.Go(func() {
			unlock, _ := set.Lock(t.Context(), keys) // the context stays valid
			defer unlock()
			defer holders.Add(-1)
			if holders.Add(1) > 1 {
				t.Error("two hold the lock")
			}
			done, cancel := context.WithCancel(t.Context())
			cancel()
			if _, err := set.Lock(done, []string{"0", "b"}); err == nil {
				t.Error("a held lock was taken")
			}
		})
	}
	all.Wait()
	if len(set.locks) != 0 {
		t.Errorf("%d locks are left", len(set.locks))
	}
}
