package cluster

import (
	"testing"
	"time"
)

func TestSlowLinkIsNoWrongClock(t *testing.T) {
	t.Parallel()
	local := time.Unix(1000, 0)
	const roundTrip = 1500 * time.Millisecond
	for read, want := range map[time.Duration]time.Duration{0: 0, -roundTrip: 0, time.Minute: time.Minute, -time.Minute: roundTrip - time.Minute} {
		if got := closest(local, local.Add(read), roundTrip).Sub(local); got != want {
			t.Errorf("a reading of %v gives an offset of %v, want %v", read, got, want)
		}
	}
}
