package sweep

import "testing"

// Goroutines on three nodes of two CPUs miss 1.25, as least connections does, so that rival is the bound there.
func TestOrdinaryLoadStaysNearTheCentralQueue(t *testing.T) {
	t.Parallel()
	for _, s := range []shape{{3, 2}, {3, 16}, {20, 2}} {
		for _, load := range traffics() {
			covey, rival, err := load.ratios(s)
			if err != nil || covey > max(1.25, 1.05*rival) {
				t.Errorf("%s on %v: p99 is %.2f times the reference, and %.2f with least connections; error %v", load.name, s, covey, rival, err)
			}
		}
	}
}
