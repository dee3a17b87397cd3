package executor

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/executor/keepalive"
	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/fsync"
)

// This file starts instances ahead of their calls, as keepalive.Prewarm decides. See executor/DESIGN.md.

const (
	// prewarmDivisor lowers the CPU weight of such a start, so that calls come first.
	prewarmDivisor = 8
	// prewarmRest is the pause after a version has lost an instance for lack of room.
	prewarmRest = 30 * time.Second
	// machineEvery is how often the node asks whether other programs need memory.
	machineEvery = time.Second
)

// prewarming is the node's state for those starts.
type prewarming struct {
	// dir has a file for each function whose first instance is being prewarmed.
	dir string
	// suspects holds the names of the files that the previous daemon left there. Such a start may be what ended it.
	suspects sync.Map
	// unused is the bytes that were free or only kept, at the latest maintenance.
	unused atomic.Int64

	// Only Run's goroutine uses these.
	machineFull bool
	asked       time.Time
}

func (w *prewarming) open(dataDir string) {
	w.dir = filepath.Join(dataDir, "prewarming")
	left, _ := os.ReadDir(w.dir) // it exists only after a first start
	for _, file := range left {
		w.suspects.Store(file.Name(), true)
		_ = os.Remove(filepath.Join(w.dir, file.Name())) // if it stays, the function stays a suspect
	}
}

func journalName(key Key) string { return key.App + "@" + key.Function }

// journalStart records on disk that a function's first instance is being prewarmed, until ended is called.
// A start that takes its node down would otherwise do so again after each reboot.
func (in *instance) journalStart() (ended func()) {
	w := &in.p.e.prewarming
	if !in.prewarmed || in.p.holders.Load() > 0 {
		return func() {}
	}
	path := filepath.Join(w.dir, journalName(in.p.key))
	if err := os.MkdirAll(w.dir, 0o700); err == nil {
		_ = fsync.WriteFile(path, nil) // a full disk must not keep functions cold
	}
	return func() { _ = os.Remove(path) }
}

// wantedLocked returns how many instances the pool should have ready for later calls.
func (p *pool) wantedLocked(now time.Time) int {
	spec := p.spec.Load()
	n := spec.Warm
	if p.warmth.costly {
		n = min(n, 1)
	}
	if p.warmth.handed.active(now) {
		n = max(n, p.warmth.handed.instances)
	}
	if spec.Max > 0 {
		n = min(n, spec.Max)
	}
	return n
}

// mayPrewarmLocked reports whether the pool may prewarm an instance, given that the node has room.
func (p *pool) mayPrewarmLocked(now time.Time) bool {
	spec := p.spec.Load()
	if p.unwanted || spec.Provisional || p.replaced.Load() || p.sidelined() {
		return false
	}
	if p.failing.failures > 0 || now.Before(p.denied.until.Add(prewarmRest)) {
		return false
	}
	suspects := &p.e.prewarming.suspects
	if p.core.Counts().Ready > 0 {
		suspects.Delete(journalName(p.key))
		p.e.warnings.forget("prewarm " + journalName(p.key))
	} else if _, suspect := suspects.Load(journalName(p.key)); suspect {
		name := strings.Replace(journalName(p.key), "@", "/", 1)
		p.e.warnings.note("prewarm "+journalName(p.key), errdefs.WithRemedy(
			fmt.Errorf("the node went down while it was prewarming %s, so it leaves that function cold", name),
			"its next call starts it; if the node goes down again then, look at what its start does"))
		return false
	}
	return p.mayStartLocked(now)
}

// prewarm starts the instances that versions lack. Only Run's goroutine calls it.
func (e *Executor) prewarm(now time.Time) {
	if phase(e.phase.Load()) != phaseRunning || e.yieldToMachine(now) {
		return
	}
	var pools []*pool
	var lacks []keepalive.Lack
	computing := 0 // starts
	urgent := false
	var promised int64 // bytes for the starts that have not been charged yet
	for _, p := range *e.pools.Load() {
		p.mu.Lock()
		counts := p.core.Counts()
		computing += counts.Computing
		promised += int64(max(len(p.instances)-int(p.holders.Load()), 0)) * p.profile.expected.Load()
		if want := p.wantedLocked(now); counts.Instances() < want && p.mayPrewarmLocked(now) {
			lack := keepalive.Lack{
				Want: want, Ready: counts.Ready, Starting: counts.Starting, Memory: p.profile.expected.Load(),
				CallsPerHour: p.spec.Load().Estimate.CallsPerHour, Urgent: p.warmth.handed.active(now),
			}
			urgent = urgent || lack.Urgent
			pools = append(pools, p)
			lacks = append(lacks, lack)
		}
		p.mu.Unlock()
	}
	if len(pools) == 0 {
		return
	}
	room := e.room()
	room.Free -= promised
	unclaimed := e.cfg.CPUs - int((e.demand.Load()+milliCPU/2)/milliCPU)
	room.Starts = unclaimed - int(e.otherPrograms.taken.Load())
	switch {
	case urgent: // the calls would otherwise start them, and wait for that
		room.Starts = e.cfg.CPUs - computing
	case unclaimed > 0 && computing == 0: // other programs must not keep a node cold for good
		room.Starts = max(room.Starts, 1)
	}
	for _, i := range keepalive.Prewarm(lacks, room) {
		p := pools[i]
		p.mu.Lock()
		if p.core.Counts().Instances() < p.wantedLocked(now) && p.mayPrewarmLocked(now) {
			p.m.scaleOuts.WithLabelValues(string(scale.ForPrewarm)).Inc()
			p.superviseLocked(p.spec.Load(), startup{requestedAt: now, prewarmed: true})
		}
		p.mu.Unlock()
	}
}

// room returns the memory that no instance has, and no call waits for.
func (e *Executor) room() keepalive.Room {
	room := keepalive.Room{Memory: e.memory.budget}
	if e.memory.contended.Load() == 0 {
		room.Free = e.memory.budget - e.memory.expected()
	}
	return room
}

// yieldToMachine stops a tenth of each version's kept instances while other programs need the memory,
// and reports whether they do.
func (e *Executor) yieldToMachine(now time.Time) bool {
	w := &e.prewarming
	if e.cfg.MachineFull == nil || now.Sub(w.asked) < machineEvery {
		return w.machineFull
	}
	w.asked = now
	w.machineFull = e.cfg.MachineFull()
	if !w.machineFull {
		return false
	}
	for _, p := range *e.pools.Load() {
		p.mu.Lock()
		kept, _ := p.keptLocked(now)
		for range (kept + 9) / 10 {
			p.evictLocked(p.idlestLocked(), evictMachine)
			p.denied = denial{until: now}
		}
		p.mu.Unlock()
	}
	return true
}

// keptLocked returns the number of the pool's kept instances, and their memory in bytes.
func (p *pool) keptLocked(now time.Time) (n int, bytes int64) {
	for in := range p.instances {
		if in.keptLocked(now) {
			n++
			bytes += in.charged.Load()
		}
	}
	return min(n, max(p.core.Counts().Ready-p.minInstancesLocked(now), 0)), bytes
}

// keptBytes returns the memory of all kept instances.
func (e *Executor) keptBytes() (total int64) {
	now := time.Now()
	for _, p := range *e.pools.Load() {
		p.mu.Lock()
		_, bytes := p.keptLocked(now)
		p.mu.Unlock()
		total += bytes
	}
	return total
}

// unusedBytes returns the memory that a start can have without evicting an instance that is in use.
func (e *Executor) unusedBytes() int64 {
	return max(e.memory.budget-e.memory.expected()+e.keptBytes(), 0)
}

// Takeover is a node's progress with the instances that it starts in place of another node's.
type Takeover uint8

// The states of a takeover.
const (
	// Declined means that the node lacks the memory, or that the version does not start there.
	Declined Takeover = iota
	Starting
	// TakenOver means that the node has as many instances as it can have.
	TakenOver
)

// TakeOver prewarms n instances besides those that this node's own calls use, because another node is
// about to stop. It does not wait. Repeat it while it returns Starting.
func (e *Executor) TakeOver(spec *Spec, n int) Takeover {
	p, err := e.pool(spec)
	if err != nil {
		return Declined
	}
	room := e.room()
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if p.concurrency() == 1 { // a shared instance has room for more calls
		n += p.neededLocked(now)
	}
	p.warmth.handed = warmRequest{instances: n, until: now.Add(warmTTL)}
	lacks := p.core.Counts().Ready < p.wantedLocked(now)
	canStart := lacks && room.Fits(p.profile.expected.Load()) && p.mayPrewarmLocked(now)
	switch {
	case lacks && p.core.Counts().Starting > 0, canStart:
		e.notify()
		return Starting
	case p.core.Counts().Ready > 0:
		return TakenOver
	}
	p.warmth.handed = warmRequest{}
	return Declined
}

// startTimeLocked returns how long the version takes to start on an idle node, or 0 if that is unknown.
func (p *pool) startTimeLocked() time.Duration {
	return cmp.Or(p.warmth.start, p.spec.Load().Estimate.Start)
}
