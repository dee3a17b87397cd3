package assign

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/capacity"
)

const (
	// refreshEvery is how long a small change of an estimate waits for a pause in the function's calls.
	refreshEvery = time.Hour
	// settleEvery is the shortest time between two writes that only correct its costs or its use.
	settleEvery = 10 * time.Minute
	// repriceEvery replaces both for a CPU time that is far off, as after a batch's first quick inputs, because
	// autoscalers act on it. Differences below cpuNoise do not count.
	repriceEvery, cpuNoise = 30 * time.Second, 10 * time.Millisecond
	// quietAfter is when the leader writes down that a need has passed. A new leader would otherwise begin
	// the day anew, and a machine that restarts every night would never forget.
	quietAfter = 6 * time.Hour
	// versionFor is how long the alias live must have had no calls before another version is prewarmed instead.
	versionFor = 10 * time.Minute
	// pauseLag is how long after a pause the reports may still hold the calls of its triggers.
	pauseLag = 10 * time.Second
	// maxWarm and maxDuration bound what a node can claim.
	maxWarm, maxDuration = 10_000, 30 * 24 * time.Hour
)

// Round holds the nodes' reports of one moment.
type Round struct {
	View *state.View
	Now  time.Time
	// Reports has an entry for each node that has answered and is not draining.
	Reports map[state.NodeID][]capacity.Demand
	// Gone reports whether a node is draining, or has been unreachable for UnreachableAfter.
	Gone func(state.NodeID) bool
	// Runners returns the nodes that may get a version's calls, in the order in which entry nodes try them.
	Runners func(*state.Version) []state.NodeID
}

// Ledger turns the nodes' reports into estimates. It has no clock or I/O, and is not safe for concurrent use.
// Each term as leader begins with the zero value.
type Ledger struct {
	functions map[state.FunctionKey]*history
}

// history is what the leader has seen of one function during its term.
type history struct {
	created time.Time // tells the function from an earlier one of its name
	// peaks holds each need that no later one has reached, so it is in descending order.
	peaks  []peak
	keep   time.Duration
	costly bool
	costs  capacity.Estimate
	// calls decays within an hour. calledAt is its latest update.
	calls    float64
	calledAt time.Time
	liveAt   time.Time // of the latest call of the alias live
	other    state.VersionNumber
	// While its triggers are paused, only the peaks after pausedAt count, which are those of direct calls.
	paused   bool
	pausedAt time.Time
	// proposed is when Estimates last returned a change.
	proposed time.Time
}

// peak is the instances that the calls needed at one moment, in all and on each node.
type peak struct {
	at        time.Time
	instances int
	nodes     map[state.NodeID]int
}

// sighting sums up a round's reports on one function.
type sighting struct {
	calls       int
	need, ready map[state.NodeID]int
}

// Estimates records a round, and returns the estimates that should replace the stored ones. A steady
// load changes none. If the caller fails to store them, a later round returns them again.
func (l *Ledger) Estimates(r Round) (changed []*clusterpb.Estimate) {
	reports := map[state.FunctionKey]map[state.NodeID][]capacity.Demand{}
	for node, demands := range r.Reports {
		for _, d := range demands {
			key := state.FunctionKey{App: state.AppName(d.App), Name: state.FunctionName(d.Function)}
			if reports[key] == nil {
				reports[key] = map[state.NodeID][]capacity.Demand{}
			}
			reports[key][node] = append(reports[key][node], d)
		}
	}
	known := l.functions
	l.functions = make(map[state.FunctionKey]*history, len(known))
	for _, f := range r.View.Functions("") {
		stored := r.View.Estimate(f.Key())
		h := known[f.Key()]
		if h == nil || !h.created.Equal(f.Created) {
			h = newHistory(f, stored, r.Now)
			h.paused = isPaused(r.View, f) // the stored estimate has allowed for that
		}
		h.setPaused(isPaused(r.View, f), r.Now)
		seen := h.record(f, reports[f.Key()], r.Now)
		if h.calledAt.IsZero() {
			continue
		}
		l.functions[f.Key()] = h
		if next := h.next(&r, f, stored, seen); !proto.Equal(next, stored) {
			h.proposed = r.Now
			changed = append(changed, next)
		}
	}
	return changed
}

// newHistory goes on from a stored estimate, which may be nil.
func newHistory(f *state.Function, stored *clusterpb.Estimate, now time.Time) *history {
	h := &history{created: f.Created, proposed: now}
	if stored == nil {
		return h
	}
	h.keep = time.Duration(stored.GetKeepMs()) * time.Millisecond
	h.costs = EstimateOf(stored)
	h.calls = float64(stored.GetCallsPerHour())
	h.calledAt = now
	h.other = state.VersionNumber(stored.GetVersion())
	if h.other == 0 {
		h.liveAt = now
	}
	last := peak{at: now, instances: int(stored.GetInstances()), nodes: sharesOf(stored)}
	if ms := stored.GetNeededUnixMs(); ms != 0 && ms < now.UnixMilli() {
		last.at = time.UnixMilli(ms)
	}
	if last.instances > 0 {
		h.peaks = []peak{last}
	}
	return h
}

func (h *history) setPaused(paused bool, now time.Time) {
	if !paused {
		h.pausedAt = time.Time{}
	} else if !h.paused {
		h.pausedAt = now
	}
	h.paused = paused
}

// record adds a round's reports.
func (h *history) record(f *state.Function, reports map[state.NodeID][]capacity.Demand, now time.Time) sighting {
	seen := sighting{need: map[state.NodeID]int{}, ready: map[state.NodeID]int{}}
	var busiest *capacity.Demand
	for _, node := range slices.Sorted(maps.Keys(reports)) {
		for _, d := range reports[node] {
			number := state.VersionNumber(d.Version)
			if !f.Aliased(number) {
				continue
			}
			seen.calls += max(d.Calls, 0)
			seen.ready[node] += d.Ready
			if d.Need > 0 {
				seen.need[node] = min(seen.need[node]+d.Need, maxWarm)
			}
			if d.Calls > 0 && f.WarmWeight(nil, number) > 0 {
				h.liveAt = now
			} else if d.Calls > 0 {
				h.other = number
			}
			if busiest == nil || saysMore(&d, busiest) {
				busiest = &d
			}
		}
	}
	if busiest != nil {
		h.learn(busiest)
	}
	if seen.calls > 0 {
		h.calls = h.callsPerHour(now) + float64(seen.calls)
		h.calledAt = now
	}
	if latest := (peak{at: now, instances: sum(seen.need), nodes: seen.need}); latest.instances > 0 {
		h.peaks = slices.DeleteFunc(h.peaks, func(p peak) bool { return p.instances <= latest.instances })
		h.peaks = append(h.peaks, latest)
	}
	h.peaks = slices.DeleteFunc(h.peaks, func(p peak) bool { return now.Sub(p.at) >= h.keep })
	return seen
}

// saysMore reports whether a has had more calls than b. Among equals, one whose instances are costly to keep wins.
func saysMore(a, b *capacity.Demand) bool { return a.Calls > b.Calls || a.Calls == b.Calls && a.Costly }

// learn takes over what a node has measured.
func (h *history) learn(d *capacity.Demand) {
	bounded := func(measured, before time.Duration) time.Duration {
		return cmp.Or(min(max(measured, 0), maxDuration), before)
	}
	h.keep = bounded(d.Keep, 0)
	h.costly = d.Costly
	h.costs.Start = bounded(d.Estimate.Start, h.costs.Start)
	h.costs.Call = bounded(d.Estimate.Call, h.costs.Call)
	h.costs.CPU = bounded(d.Estimate.CPU, h.costs.CPU)
	h.costs.CallBytes = cmp.Or(max(d.Estimate.CallBytes, 0), h.costs.CallBytes)
}

func (h *history) callsPerHour(now time.Time) float64 {
	return h.calls * math.Exp(-now.Sub(h.calledAt).Hours())
}

// next returns the estimate that should be stored. stored may be nil.
func (h *history) next(r *Round, f *state.Function, stored *clusterpb.Estimate, seen sighting) *clusterpb.Estimate {
	top := h.top(r, f)
	next := &clusterpb.Estimate{
		App: string(f.App), Function: string(f.Name), Instances: uint32(top.instances), KeepMs: uint64(h.keep.Milliseconds()),
		StartMs: uint64(h.costs.Start.Milliseconds()), CallUs: uint64(h.costs.Call.Microseconds()), CpuUs: uint64(h.costs.CPU.Microseconds()),
		CallBytes: uint64(h.costs.CallBytes), CallsPerHour: uint64(math.Ceil(h.callsPerHour(r.Now))),
	}
	if r.Now.Sub(h.liveAt) >= versionFor && f.Aliased(h.other) {
		next.Version = uint64(h.other)
	}
	// A new leader needs no time while the traffic keeps coming near the peak.
	near := slices.IndexFunc(h.peaks, func(p peak) bool { return 2*p.instances > top.instances && r.Now.Sub(p.at) < quietAfter })
	if top.instances > 0 && near < 0 {
		next.NeededUnixMs = top.at.UnixMilli()
	}
	shares := top.nodes
	if !h.worthWriting(stored, next, seen.calls == 0, r.Now) {
		next = proto.CloneOf(stored)
		shares = sharesOf(stored)
	}
	next.Shares = placeWarm(r, f, next, shares, stored, seen.ready)
	if stored == nil && next.Instances == 0 && next.CallUs == 0 {
		return nil // nothing is worth remembering
	}
	return next
}

// top returns the highest need that is still remembered.
func (h *history) top(r *Round, f *state.Function) peak {
	first := slices.IndexFunc(h.peaks, func(p peak) bool { return p.at.After(h.pausedAt.Add(pauseLag)) })
	if first < 0 || !prewarmed(r.View, f, r.Now) {
		return peak{}
	}
	if !h.costly {
		return h.peaks[first]
	}
	one := h.peaks[len(h.peaks)-1]
	one.instances = 1
	return one
}

// worthWriting decides when an estimate changes. Large changes are written at once. Small ones wait
// for a pause in the calls, because chance keeps setting new records under a steady load.
func (h *history) worthWriting(old, next *clusterpb.Estimate, paused bool, now time.Time) bool {
	if old == nil {
		return true
	}
	doubled := next.Instances >= 2*old.Instances+2 || old.Instances == 0 && next.Instances > 0
	halved := next.Instances < old.Instances && 2*next.Instances <= old.Instances
	quietChanged := (old.NeededUnixMs == 0) != (next.NeededUnixMs == 0)
	firstCost := old.CallUs == 0 && next.CallUs != 0
	learned := firstCost || next.Instances > 0 && differs(old.StartMs, next.StartMs, 2)
	moved := old.Version != next.Version || old.KeepMs != next.KeepMs && next.Instances > 0
	if slices.Contains([]bool{doubled, halved, quietChanged, learned, moved}, true) {
		return true
	}
	since := now.Sub(h.proposed)
	noise := uint64(cpuNoise.Microseconds())
	if since >= repriceEvery && differs(old.CpuUs+noise, next.CpuUs+noise, 2) {
		return true
	}
	if !paused && since < refreshEvery {
		return false
	}
	costsChanged := differs(old.CallUs, next.CallUs, 2) || differs(old.CpuUs, next.CpuUs, 2) || differs(old.CallBytes, next.CallBytes, 2)
	usedMore := next.CallsPerHour > 4*old.CallsPerHour && next.Instances > 0
	corrects := (costsChanged || usedMore) && since >= settleEvery
	return next.Instances > old.Instances || corrects
}

// differs reports whether one value is more than factor times the other.
func differs(a, b, factor uint64) bool { return max(a, b) > factor*min(a, b) }

func sum(instances map[state.NodeID]int) (total int) {
	for _, n := range instances {
		total += n
	}
	return total
}

// EstimateOf converts a stored estimate, which may be nil.
func EstimateOf(e *clusterpb.Estimate) capacity.Estimate {
	return capacity.Estimate{
		Start: time.Duration(e.GetStartMs()) * time.Millisecond, Call: time.Duration(e.GetCallUs()) * time.Microsecond,
		CPU: time.Duration(e.GetCpuUs()) * time.Microsecond, CallBytes: int64(e.GetCallBytes()), CallsPerHour: e.GetCallsPerHour(),
	}
}
