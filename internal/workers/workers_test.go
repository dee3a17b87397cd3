package workers

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/covey-dev/covey/test/testenv"
)

func TestJobsNeverWaitForEachOtherAndWaitAwaitsThem(t *testing.T) {
	testenv.FakeTime(t, func(t *testing.T) {
		var g Group
		var begun, ended atomic.Int32
		g.Go(func() {})
		synctest.Wait() // one worker is idle
		release := make(chan struct{})
		for range 3 {
			g.Go(func() {
				begun.Add(1)
				<-release
				g.Go(func() { ended.Add(1) })
			})
		}
		synctest.Wait()
		if begun.Load() != 3 {
			t.Errorf("%d of 3 jobs have begun", begun.Load())
		}
		close(release)
		g.Wait()
		if ended.Load() != 3 {
			t.Errorf("Wait has returned after %d of 3 jobs", ended.Load())
		}
	})
}
