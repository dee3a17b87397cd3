package raftgroup

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/test/testenv"
)

// Proposals and reads hammer the group while it closes. Raft drops queued futures at
// shutdown, so none may be queued then.
func TestCloseCompletesPendingRequests(t *testing.T) {
	t.Parallel()
	for range testenv.Size(3, 50) {
		w := newTestCluster(t, 1, nil)
		g := w.nodes[0].group
		var callers sync.WaitGroup
		for i := range 32 {
			callers.Go(func() {
				for {
					var err error
					if i%2 == 0 {
						_, err = g.ReadIndex(t.Context())
					} else {
						_, _, err = g.Propose(t.Context(), fmt.Appendf(nil, "k=%d", i))
					}
					if errors.Is(err, ErrClosed) {
						return
					}
				}
			})
		}
		before := g.Applied()
		testenv.Until(t, "the callers are busy", func() bool { return g.Applied() > before+100 })
		done := make(chan error, 1)
		go func() {
			done <- g.Close()
			callers.Wait()
			close(done)
		}()
		for _, what := range []string{"close", "complete all requests"} {
			select {
			case err := <-done:
				if err != nil {
					t.Errorf("%s: %v", what, err)
				}
			case <-time.After(time.Minute):
				stacks := make([]byte, 1<<20)
				t.Fatalf("group did not %s\n%s", what, stacks[:runtime.Stack(stacks, true)])
			}
		}
		w.close()
	}
}
