package testenv_test

import (
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/test/testenv"
)

// In a plain bubble, this crashes the race detector.
func TestTimersMayFireAtOnceInFakeTime(t *testing.T) {
	testenv.FakeTime(t, func(*testing.T) {
		var wg sync.WaitGroup
		for range 50 {
			wg.Go(func() {
				for range 500 {
					<-time.After(0)
				}
			})
		}
		wg.Wait()
	})
}
