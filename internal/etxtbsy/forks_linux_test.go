package etxtbsy

import (
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/test/testenv"
)

func TestWaitingForAWriterTakesNoVirtualTime(t *testing.T) {
	t.Parallel()
	writer, err := os.Create(filepath.Join(t.TempDir(), "program"))
	if err != nil {
		t.Fatal(err)
	}
	var began atomic.Bool
	closed := make(chan error)
	go func() { // outside the bubble, like a child that has yet to exec
		for !began.Load() {
			backoff.SleepThread(time.Millisecond)
		}
		backoff.SleepThread(20 * time.Millisecond)
		closed <- writer.Close()
	}()
	testenv.FakeTime(t, func(t *testing.T) {
		start := time.Now()
		began.Store(true)
		Settle(writer.Name())
		if passed := time.Since(start); passed != 0 {
			t.Errorf("%v have passed, so every other goroutine's timers have run early", passed)
		}
	})
	if err := <-closed; err != nil {
		t.Error(err)
	}
}
