package scale

import (
	"math"
	"time"

	"github.com/covey-dev/covey/internal/capacity"
)

const (
	// memory is the time over which Work averages. A single burst then starts nothing.
	memory = 20 * Target
	// proof is the evidence from which a version counts as serial. Four times as much is kept.
	proof = 4
	// maxUse bounds the use of the CPUs from which Work infers a queue inside an instance.
	maxUse = 0.8
)

// Work is what a version's instances on one node have done lately. It says what a call costs, and
// how many instances the calls need before any queue forms.
//
// The zero value has seen no calls.
type Work struct {
	at    time.Time
	since time.Time // of the first reading after a pause
	// These sums over the readings decay with memory. Times are in seconds.
	calls, busy, inFlight, gaps float64
	ran, waited                 float64
	occupied                    float64 // time in which an instance's calls ran or waited for a CPU

	// These also cover the time without calls. beyond is the CPU time that exceeds the calls' durations,
	// because they use several threads, or because WebSockets or timers compute.
	running, waiting, beyond average
	extra                    float64 // beyond, as of the latest sample

	arrivedAt, crowdedAt time.Time
	evidence             int // that the version is serial
	cost                 capacity.Cost
}

// Arrive records the arrival of a call. crowded means that it leaves no instance idle.
func (w *Work) Arrive(now time.Time, crowded bool) {
	if crowded {
		w.crowdedAt = now
	}
	w.arrivedAt = now
}

// Keep returns how many instances should stay even if they are idle, because they would only start again.
func (w *Work) Keep(now time.Time, cpus float64) int {
	if n, _ := w.headroom(now, cpus); n > 1 && now.Sub(w.arrivedAt) < period {
		return n
	}
	return 0
}

// Add includes a reading of an instance. If calls share it, cpus is the node's number of CPUs, and otherwise 0.
func (w *Work) Add(now time.Time, r Reading, cpus int) {
	w.running.add(now, r.ran)
	w.waiting.add(now, r.waited)
	w.beyond.add(now, max(r.ran-r.inFlight, 0))
	if r.busy == 0 {
		return
	}
	kept := w.kept(now)
	if kept*w.calls < 1 {
		w.since = now
	}
	w.at = now
	w.calls = kept*w.calls + float64(r.calls)
	w.busy = kept*w.busy + r.busy.Seconds()
	w.inFlight = kept*w.inFlight + r.inFlight.Seconds()
	w.gaps = kept*w.gaps + r.gaps
	w.ran = kept*w.ran + r.ran.Seconds()
	w.waited = kept*w.waited + r.waited.Seconds()
	w.occupied = kept*w.occupied + min(r.ran+r.waited, r.busy).Seconds()

	calls := max(w.calls, 1)
	w.cost.Call = seconds(w.inFlight / calls)
	w.cost.CPU = seconds(min(w.ran, w.inFlight) / calls)
	w.cost.Weight = min(w.wanted(cpus)/w.inFlight, 1)
	if cpus > 0 && w.WarmingUp() {
		w.cost.Weight = 0
	}
}

// WarmingUp reports whether cheap calls have only just begun. Their instance is then slow because it loads and
// compiles code, and another would have to do the same.
func (w *Work) WarmingUp() bool {
	allowed := w.calls * capacity.Delay.Seconds()
	if onlyCompute := w.gaps > 0 && w.occupied >= w.inFlight/2; !onlyCompute {
		allowed += MaxLag.Seconds() // for the loading
	}
	cheap := w.ran < allowed
	return cheap && w.at.Sub(w.since) < 2*memory
}

// wanted returns the time that calls have computed or waited to. The kernel does not see those that wait
// inside a shared instance, so they are estimated as in an M/M/n queue (Gunther, "Analyzing Computer
// System Performance with Perl::PDQ", 2005).
func (w *Work) wanted(cpus int) float64 {
	seen := w.ran + w.waited
	threads := float64(cpus)
	switch {
	case cpus == 0:
		return seen
	case w.cost.Serial:
		seen = w.occupied
		threads = 1
	}
	use := min(seen/w.busy/threads, maxUse)
	return seen / (1 - math.Pow(use, threads))
}

// Observe learns whether the version is serial, from a sample of an instance with several calls.
func (w *Work) Observe(in Observation) {
	switch unread := in.Lag > 0; {
	case in.Running < 2:
	case in.Runnable == 1 && unread: // an event loop
		w.evidence += proof
	case in.Runnable == 1: // an interpreter's lock, or calls that happen to wait
		w.evidence++
	case in.Runnable > 1 && !unread:
		w.evidence -= proof
	}
	w.evidence = max(min(w.evidence, 4*proof), -4*proof)
	w.cost.Serial = w.evidence >= proof
}

// Cost returns what a call costs. It leaves Start to the caller.
func (w *Work) Cost() capacity.Cost { return w.cost }

// Demand returns the CPUs that so many running calls want, together with the version's starts.
func (w *Work) Demand(calls int, cpu CPU) float64 {
	if w.cost.Call == 0 {
		return float64(min(calls, cpu.Busy)+cpu.Starts) + w.extra
	}
	return float64(calls)*w.cost.Weight + float64(cpu.Starts) + w.extra
}

// CPUs returns how many of the version's threads have lately been running, and waiting for a CPU, on average.
func (w *Work) CPUs(now time.Time) (running, waiting float64) {
	return w.running.cpus(now), w.waiting.cpus(now)
}

// complete adds to a sample what its starts and spread need to know. calls excludes long-lived ones.
func (w *Work) complete(s *sample, now time.Time, calls int) {
	s.headroom, s.limited = w.headroom(now, s.cpu.Share)
	w.extra = w.beyond.cpus(now)
	w.cost.Trickle = w.cost.IsTrickle(w.running.cpus(now))
	s.crowded = now.Sub(w.crowdedAt) < period
	s.computing = float64(calls) * w.cost.Weight
}

// headroom returns the fewest instances whose calls wait at most [capacity.Delay] behind each other on
// average. It is 1 unless the version is serial. limited reports that the CPUs allow no more.
func (w *Work) headroom(now time.Time, cpus float64) (instances int, limited bool) {
	if !w.cost.Serial || w.occupied == 0 || w.WarmingUp() {
		return 1, false
	}
	load := w.kept(now) * w.occupied / memory.Seconds()
	call := w.occupied / max(w.calls, 1)
	left := call / 2 // what the call in front still needs
	if computes := w.occupied >= w.inFlight/8; computes {
		left = max(left, w.gaps/(2*w.occupied))
	}
	most := max(int(math.Round(cpus)), 1)
	if uneven := left > overdue*call; uneven { // these let short calls pass long ones that hold every CPU
		most += 2
	}
	blocked := 1.0 // by Erlang's B formula
	for n := 1; n <= most; n++ {
		blocked = load * blocked / (float64(n) + load*blocked)
		idle := float64(n) - load
		allBusy := float64(n) * blocked / (idle + load*blocked) // by his C formula
		if idle > 0 && allBusy*left/min(idle, 1) <= capacity.Delay.Seconds() {
			return n, false
		}
	}
	return most, true
}

func (w *Work) kept(now time.Time) float64 { return keptAfter(now.Sub(w.at)) }

// keptAfter returns the part of a sum that is left after so long.
func keptAfter(age time.Duration) float64 { return math.Exp(-float64(age) / float64(memory)) }

// average is a moving average of CPU time, in CPUs.
type average struct {
	at    time.Time
	value float64
}

func (a *average) add(now time.Time, used time.Duration) {
	a.value = a.cpus(now) + float64(used)/float64(memory)
	a.at = now
}

func (a *average) cpus(now time.Time) float64 { return a.value * keptAfter(now.Sub(a.at)) }

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }
