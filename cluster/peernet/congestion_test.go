package peernet

import (
	"testing"
	"time"
)

func TestLinkIsFullOnlyIfPacketsQueue(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for _, c := range []struct {
		name string
		socket
		full bool
	}{
		{"far", socket{roundTrip: 300 * ms, shortest: 290 * ms}, false},
		{"delayed acknowledgements", socket{roundTrip: 41 * ms, shortest: ms}, false},
		{"others fill it", socket{roundTrip: 300 * ms, shortest: ms}, true},
		{"this node fills it", socket{roundTrip: 20 * ms, shortest: ms, backlog: true}, true},
		{"the other node reads slowly", socket{roundTrip: ms, shortest: ms, backlog: true, heldByReader: sampleEvery}, false},
	} {
		if l := (Link{}).add(c.socket, socket{}, 1); (l.full >= fullSamples) != c.full {
			t.Errorf("%s: %+v", c.name, l)
		}
	}
}
