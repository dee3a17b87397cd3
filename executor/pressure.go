package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/plugins"
)

const (
	// fillRate is about the most memory that one CPU can touch in a second, in bytes.
	fillRate = 2 << 30
	// minPressureInterval is the shortest time between two looks at the node's memory.
	minPressureInterval = 2 * time.Millisecond
	// pressureFor is how long the node admits no instances after it has had to kill one.
	pressureFor = 500 * time.Millisecond
	// warningFor is how long Warnings reports a problem after its last occurrence.
	warningFor = 5 * time.Minute
)

// machine is the subset of *sandbox.Sandbox that concerns all instances together.
type machine interface {
	LimitTotal(limit int64) error
	TotalMemory() int64
	AvailableCPU() (time.Duration, bool)
	Shortage(instances int) error
}

// guardMemory keeps overcommitted instances within the node's memory, until ctx is done. Like
// earlyoom, it looks more often the sooner the memory could be full.
func (e *Executor) guardMemory(ctx context.Context) {
	for wait := time.Duration(0); ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		}
		limit, overcommitted := e.limitTotal()
		wait = backoff.UntilTick(maintainEvery)
		if !overcommitted {
			continue
		}
		used := e.machine.TotalMemory()
		began := time.Now()
		wait = min(max(time.Duration(float64(limit-used)/fillRate/float64(runtime.NumCPU())*1e9), minPressureInterval), maintainEvery)
		if used > limit/10*9 && !e.relieve(limit) {
			wait = max(wait, minSampleInterval, 10*time.Since(began)) // the node may stay this full for hours
		}
	}
}

// limitTotal has the kernel limit all instances together. It returns that limit, and whether their
// own limits add up to more.
func (e *Executor) limitTotal() (limit int64, overcommitted bool) {
	e.limitMu.Lock()
	defer e.limitMu.Unlock()
	limit, overcommitted = e.memory.ceiling()
	if err := e.machine.LimitTotal(limit); err != nil {
		e.warnings.note("limit", errdefs.WithRemedy(err, "start the node with --no-overcommit"))
	}
	return limit, overcommitted
}

// relieve frees memory if instances use more than they were admitted for, and reports whether it
// did. It evicts idle instances, and then kills those furthest above their charge.
func (e *Executor) relieve(limit int64) bool {
	type suspect struct {
		in         *instance
		used, over int64
	}
	var suspects []suspect
	var total int64
	for _, p := range *e.pools.Load() {
		for _, in := range p.running() {
			used, _ := in.process.Memory() // 0 if it has just exited
			total += used
			if used > in.charged.Load() {
				suspects = append(suspects, suspect{in, used, used - in.charged.Load()})
			}
		}
	}
	if len(suspects) == 0 {
		return false
	}
	e.hurryEvicted()
	// The sum leaves out instances that are already stopping, and what the kernel has yet to reclaim.
	excess := total - limit/10*8
	if excess <= 0 {
		return false
	}
	e.memory.press(time.Now().Add(pressureFor))
	for excess > 0 {
		idle := e.evictOne(true, evictPressure, anyVersion)
		if idle == nil {
			break
		}
		used, _ := idle.process.Memory()
		excess -= used
	}
	slices.SortFunc(suspects, func(a, b suspect) int { return cmp.Compare(b.over, a.over) })
	for _, s := range suspects {
		if excess > 0 && s.in.killForPressure() {
			excess -= s.used
		}
	}
	return true
}

// running returns the instances that have a process and are not being stopped.
func (p *pool) running() (list []*instance) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for in := range p.instances {
		if (in.State() == scale.StateReady || in.State() == scale.StateDraining) && !in.endingLocked() {
			list = append(list, in)
		}
	}
	return list
}

// killForPressure kills the instance, unless it is stopping already.
func (in *instance) killForPressure() bool {
	p := in.p
	p.mu.Lock()
	defer p.mu.Unlock()
	if in.endingLocked() {
		return false
	}
	p.raiseEstimateLocked(time.Now())
	in.stopLocked(stop{when: killNow, reason: reasonPressure})
	return true
}

// raiseEstimateLocked admits the version's instances by their owner's limit, after one has outgrown its estimate and was
// killed. The retries of its calls then cannot be killed in the same way. Without such a limit it doubles the estimate,
// because one instance would otherwise take most of the node.
func (p *pool) raiseEstimateLocked(now time.Time) {
	spec := p.spec.Load()
	limit := p.e.limitsOf(spec).limit
	// Instances that are killed together count once.
	if now.Sub(p.profile.raised) > pressureFor {
		p.profile.raised = now
		p.recordLocked(min(max(2*p.profile.peak, spec.Memory), limit), 0, now)
	}
	p.e.warnings.note("memory "+p.key.App+"/"+p.key.Function, errdefs.WithRemedy(
		fmt.Errorf("the node ran short of memory and killed instances of %s/%s, which had outgrown their estimate", p.key.App, p.key.Function),
		fmt.Sprintf("it now reserves %v for each; add nodes, or start this one with --no-overcommit", setting.Bytes(p.profile.expected.Load()>>20<<20))))
}

// warnings remembers the recent problems that an operator should know.
type warnings struct {
	mu     sync.Mutex
	latest map[string]warning // guarded by mu; by subject
}

type warning struct {
	err error
	at  time.Time
}

func (s *warnings) note(subject string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.latest == nil {
		s.latest = map[string]warning{}
	}
	s.latest[subject] = warning{err, time.Now()}
}

func (s *warnings) has(subject string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	w, ok := s.latest[subject]
	return ok && time.Since(w.at) <= warningFor
}

func (s *warnings) forget(subject string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.latest, subject)
}

// Warnings describes what the node has run out of in the last five minutes: memory, descriptors,
// process ids, user ids or connections. It also names the functions that keep data
// in an instance's files, that are unhealthy, that keep an old secret, or that keep running out of memory or time. Each error has a remedy.
func (e *Executor) Warnings() (errs []error) {
	errs = append(e.secretWarnings(), e.repeatWarnings()...)
	s := &e.warnings
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.latest, func(_ string, old warning) bool { return time.Since(old.at) > warningFor })
	for _, subject := range slices.Sorted(maps.Keys(s.latest)) {
		errs = append(errs, s.latest[subject].err)
	}
	return errs
}

// ConnectionsExhausted records for Warnings that an app was refused an outbound connection.
func (e *Executor) ConnectionsExhausted(app string) {
	e.warnings.note("connections "+app, errdefs.WithRemedy(
		fmt.Errorf("app %s has used up its share of the node's outbound connections", app), "reuse connections, or "+raiseDescriptors))
}

const raiseDescriptors = "raise the node's `ulimit -n` (LimitNOFILE under systemd)"

// lacks returns an ErrNoCapacity, and records the shortage, if err means that the machine has run
// out of something other than memory. Otherwise it returns nil.
func (e *Executor) lacks(err error) error {
	for _, r := range []struct {
		causes []error
		remedy string
	}{
		{[]error{sandbox.ErrNoDescriptors, syscall.EMFILE, syscall.ENFILE}, raiseDescriptors},
		{[]error{sandbox.ErrNoPids, syscall.EAGAIN}, "raise kernel.pid_max, kernel.threads-max and systemd's TasksMax"},
		{[]error{sandbox.ErrNoUID}, "add nodes"},
	} {
		if slices.ContainsFunc(r.causes, func(cause error) bool { return errors.Is(err, cause) }) {
			err = errdefs.WithRemedy(fmt.Errorf("cannot start another instance: %w", err), r.remedy)
			e.warnings.note(r.remedy, err)
			return plugins.WithMessage(ErrNoCapacity, err.Error())
		}
	}
	return nil
}

// MemoryUse describes the memory of a node's instances, in bytes.
type MemoryUse struct {
	// Used is what they use now, without the file cache. Expected is the sum by which they were
	// admitted, and Limit the most that they may use together.
	Used, Expected, Limit int64
}

// Memory returns the current use of memory.
func (e *Executor) Memory() MemoryUse {
	return MemoryUse{Used: e.machine.TotalMemory(), Expected: e.memory.expected(), Limit: e.cfg.Memory}
}
