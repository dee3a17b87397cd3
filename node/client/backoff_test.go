package client

import (
	"testing"
	"time"
)

func TestBackoffDoublesUpToItsLimit(t *testing.T) {
	t.Parallel()
	for retry, most := range map[int]time.Duration{0: time.Second, 3: 8 * time.Second, 6: time.Minute, 100: time.Minute} {
		if got := backoff(time.Second, time.Minute, retry); got < most/2 || got > most {
			t.Errorf("retry %d waits %v, want %v to %v", retry, got, most/2, most)
		}
	}
}
