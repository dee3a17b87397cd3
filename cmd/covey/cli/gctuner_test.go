package cli

import (
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestHeapGrowsUnderLoadAndShrinksAfterIt(t *testing.T) {
	t.Parallel()
	const mib = 1 << 20
	var allocated uint64
	var did []int // GOGC values in order; 0 marks a memory release
	h := &gcTuner{
		read:    func() (uint64, uint64) { return allocated, 6 * mib },
		percent: func(p int) int { did = append(did, p); return 0 },
		free:    func() { did = append(did, 0) },
	}
	step := func(times int, rate uint64) {
		for range times {
			allocated += rate
			h.step()
		}
	}
	step(quietFor, 0)       // a new node releases its startup garbage
	step(3*quietFor, 0)     // but only once
	step(1, 50*mib)         // load
	step(quietFor-1, mib/2) // a pause
	step(1, 2*mib)          // neither busy nor quiet
	step(1, 50*mib)         // more load
	step(quietFor-1, mib/2) // not long enough
	step(2, mib/2)          // quiet
	want := []int{100, 0, 400, 100, 0}
	if diff := cmp.Diff(want, slices.Compact(did)); diff != "" {
		t.Error(diff)
	}
}

func TestHeapHeadroomStaysBoundedWhileTheLiveHeapGrowsSlowly(t *testing.T) {
	t.Parallel()
	allocated, live, percent := uint64(1<<30), uint64(8<<20), 0
	h := &gcTuner{read: func() (uint64, uint64) { return allocated, live }, percent: func(p int) int { percent = p; return 0 }}
	for ; live < maxHeadroom; allocated, live = allocated+2<<20, live+2<<20 {
		h.step()
		if headroom := live * uint64(percent) / 100; headroom > maxHeadroom {
			t.Fatalf("%d MiB above %d MiB", headroom>>20, live>>20)
		}
	}
}

func TestHeapHeadroomIsBounded(t *testing.T) {
	t.Parallel()
	for live, want := range map[uint64]int{0: 600, 4 << 20: 600, 12 << 20: 200, 24 << 20: 100, 1 << 30: 100} {
		if got := percentFor(live, busyRate); got != want {
			t.Errorf("with %d live: %d %%, want %d", live, got, want)
		}
	}
}

func TestHeapHeadroomFollowsTheAllocationRate(t *testing.T) {
	t.Parallel()
	for rate, want := range map[uint64]int{48 << 20: 150, 192 << 20: 400, 1 << 40: 800} {
		if got := percentFor(16<<20, rate); got != want {
			t.Errorf("at %d bytes a second: %d %%, want %d", rate, got, want)
		}
	}
}

func TestHeapReadsTheRuntime(t *testing.T) {
	t.Parallel()
	allocated, live := readHeap()
	keep := make([]byte, 1<<20)
	later, _ := readHeap()
	if live > allocated || later < allocated+uint64(len(keep)) {
		t.Errorf("allocated %d then %d, live %d", allocated, later, live)
	}
}
