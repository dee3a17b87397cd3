package workload

import (
	"math"
	"math/rand/v2"
	"time"
)

// stream is a prepared workload that can be iterated repeatedly.
type stream struct {
	seed      uint64
	functions []Function
	// means holds the mean run times in nanoseconds, packed for cache locality.
	means   []float64
	sources []source
	length  float64
	runs    Runs
	swing   swing
}

// swing is a sinusoidal rate multiplier, normalized to a mean of 1 over the workload.
type swing struct{ amplitude, day, mean float64 }

func newSwing(amplitude float64, day, length time.Duration) swing {
	d := day.Seconds()
	l := length.Seconds()
	mean := 1 + amplitude*d/(2*math.Pi*l)*(1-math.Cos(2*math.Pi*l/d))
	return swing{amplitude: amplitude, day: d, mean: mean}
}

// keep thins arrivals drawn at the peak rate. It reports whether to keep the one at t.
func (s *swing) keep(t float64, r *rand.Rand) bool {
	if s.amplitude == 0 {
		return true
	}
	return r.Float64()*(1+s.amplitude) < 1+s.amplitude*math.Sin(2*math.Pi*t/s.day)
}

// peak returns the maximum rate multiplier.
func (s *swing) peak() float64 { return (1 + s.amplitude) / s.mean }

// event is the next arrival of a source.
type event struct {
	at     float64
	source int32
}

// calls iterates over the stream. Arrivals and run times use separate generators, so
// changing the run time distribution does not change the arrivals.
func (st *stream) calls(yield func(Call) bool) {
	arrivals := rand.New(rand.NewPCG(st.seed, 0xa221))
	runs := rand.New(rand.NewPCG(st.seed, 0x2045))
	sources := append([]source(nil), st.sources...)
	heap := make([]event, 0, len(sources))
	for i := range sources {
		if at := sources[i].next(0, st.length, arrivals); at < st.length {
			heap = append(heap, event{at, int32(i)})
		}
	}
	for i := len(heap)/4 + 1; i >= 0; i-- {
		down(heap, i)
	}
	for len(heap) > 0 {
		e := heap[0]
		s := &sources[e.source]
		if !s.swings || st.swing.keep(e.at, arrivals) {
			f := s.pick.pick(arrivals)
			at := time.Duration(e.at * float64(time.Second))
			if !yield(Call{At: at, Function: f, Run: st.runs.run(st.means[f], runs)}) {
				return
			}
		}
		if at := s.next(e.at, st.length, arrivals); at < st.length {
			heap[0].at = at
		} else {
			heap[0] = heap[len(heap)-1]
			heap = heap[:len(heap)-1]
		}
		down(heap, 0)
	}
}

// down sifts an element down a 4-ary heap, which is more cache-friendly than a binary
// one. Ties go to the lower source index, for determinism.
func down(heap []event, i int) {
	if i >= len(heap) {
		return
	}
	e := heap[i]
	for {
		smallest := i
		best := e
		for child := 4*i + 1; child <= 4*i+4 && child < len(heap); child++ {
			c := heap[child]
			if c.at < best.at || c.at == best.at && c.source < best.source {
				smallest = child
				best = c
			}
		}
		if smallest == i {
			break
		}
		heap[i] = best
		i = smallest
	}
	heap[i] = e
}

// workload returns the stream as a Workload.
func (st *stream) workload(name string, length time.Duration) Workload {
	st.means = make([]float64, len(st.functions))
	for i, f := range st.functions {
		st.means[i] = float64(f.Mean)
	}
	return Workload{Name: name, Functions: st.functions, Length: length, Calls: st.calls}
}
