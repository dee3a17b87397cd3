package wake

import (
	"testing"
)

func TestSignalsCoalesceWithoutBlocking(t *testing.T) {
	t.Parallel()
	c := make(chan struct{}, 1)
	Up(c)
	Up(c)
	if len(c) != 1 {
		t.Error("no signal is pending")
	}
}
