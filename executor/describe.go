package executor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/executor/keepalive"
	"github.com/covey-dev/covey/executor/runtimes"
	"github.com/covey-dev/covey/executor/scale"
)

// InstanceInfo is a snapshot of an instance.
type InstanceInfo struct {
	ID    string
	Key   Key
	State State
	// Pid is the process id, 0 while starting.
	Pid int
	// LastUsed is when its last call finished.
	LastUsed time.Time
	// InFlight is the number of running calls.
	InFlight int
	// Memory is the most that it was seen to use, in bytes.
	Memory int64
}

// Instances lists all instances, sorted by version and id.
func (e *Executor) Instances() []InstanceInfo {
	var out []InstanceInfo
	for _, p := range *e.pools.Load() {
		out = p.describe(out)
	}
	slices.SortFunc(out, func(a, b InstanceInfo) int {
		return cmp.Or(byKey(a.Key, b.Key), strings.Compare(a.ID, b.ID))
	})
	return out
}

// describe adds the pool's instances to out.
func (p *pool) describe(out []InstanceInfo) []InstanceInfo {
	p.mu.Lock()
	defer p.mu.Unlock()
	for in := range p.instances {
		info := InstanceInfo{ID: in.id, Key: p.key, LastUsed: in.lastUsed, InFlight: in.Busy(), Memory: in.peak.Load()}
		switch {
		case in.State() == scale.StateDraining:
			info.State = StateDraining
		case in.Busy() > 0:
			info.State = StateBusy
		case in.State() == scale.StateReady:
			info.State = StateReady
		}
		if info.State != StateStarting {
			info.Pid = in.process.Pid()
		}
		out = append(out, info)
	}
	return out
}

// Scaling says how busy a version's instances are, and why there are not more.
type Scaling struct {
	// Running and Waiting are how many of its threads have lately run, and waited for a CPU, on average.
	Running, Waiting float64
	Reason           scale.Reason
	// Kept counts the idle instances that only spare later calls their start. Warmth says why the node
	// keeps or prewarms instances, or is empty.
	Kept   int
	Warmth string
}

// Scaling returns the scaling policy's latest decision about a version, or the zero value if it is unknown.
func (e *Executor) Scaling(key Key) (s Scaling) {
	p := (*e.pools.Load())[key]
	if p == nil {
		return s
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	s.Running, s.Waiting = p.core.CPUs(now)
	s.Kept, _ = p.keptLocked(now)
	s.Warmth = p.explainWarmthLocked(now, s.Kept)
	s.Reason = p.core.Reason()
	lacksCPU := s.Reason == scale.NoCPU || s.Reason == scale.OnePerCPU
	switch limit := p.spec.Load().Max; {
	case p.core.Counts().Starting == 0 && p.unhealthyLocked() != nil:
		s.Reason = scale.Unhealthy
	case lacksCPU && limit > 0 && p.core.Counts().Instances() >= limit: // another node would not help
		s.Reason = scale.AtMaximum
	}
	return s
}

// explainWarmthLocked returns Scaling.Warmth.
func (p *pool) explainWarmthLocked(now time.Time, kept int) string {
	wanted := p.wantedLocked(now)
	start := p.startTimeLocked().Round(10 * time.Millisecond)
	var why, cost string
	if start > 0 {
		cost = fmt.Sprint("; a start takes ", start)
	}
	switch {
	case p.warmth.handed.active(now):
		why = "it takes over from a node that stops"
	case wanted > 0 && p.spec.Load().Spare:
		why = "a spare in case a node fails" + cost
	case wanted > 0:
		why = fmt.Sprintf("recent peak of instances: %d%s", wanted, cost)
	case kept > 0 && start >= keepalive.SlowStart:
		why = fmt.Sprintf("a start takes %v, so idle instances stay for a day unless their memory is needed", start)
	}
	switch lacking := wanted - p.core.Counts().Ready; {
	case lacking > 0 && p.failing.failures > 0:
		why += fmt.Sprintf("; a start has failed, so %d more wait until a call succeeds", lacking)
	case lacking > 0:
		why += fmt.Sprintf("; %d more will start when CPU and memory are free", lacking)
	}
	return why
}

// Failure describes a version whose latest instances failed to start.
type Failure struct {
	Key Key
	// Failures is the number of consecutive failures.
	Failures int
	// Until is when the backoff expires, or zero if there is none.
	Until time.Time
	// Reason describes the last failure.
	Reason string
	// Unprepared means that the node could not prepare the code, so no instance ran.
	Unprepared bool
}

// Failing lists the versions whose instances are failing, sorted by key.
func (e *Executor) Failing() []Failure {
	var out []Failure
	now := time.Now()
	for _, p := range *e.pools.Load() {
		p.mu.Lock()
		if b := &p.failing; b.failures > 0 && !p.spec.Load().Provisional {
			f := Failure{Key: p.key, Failures: b.failures, Reason: b.reason, Unprepared: b.unprepared}
			if b.active(now) {
				f.Until = b.until.Round(0)
			}
			out = append(out, f)
		}
		p.mu.Unlock()
	}
	slices.SortFunc(out, func(a, b Failure) int { return byKey(a.Key, b.Key) })
	return out
}

// SpareDisk returns the bytes that new code may take on this node's disk.
func (e *Executor) SpareDisk() uint64 { return e.hosts.SpareDisk() }

// Unpack returns the directory with a package's files, which exists until release.
// Instances share it, so the caller must not modify it.
func (e *Executor) Unpack(ctx context.Context, app, digest string, parts ...string) (dir string, release func(), err error) {
	return e.hosts.Unpack(ctx, runtimes.Function{App: app, Digest: digest, Parts: parts})
}
