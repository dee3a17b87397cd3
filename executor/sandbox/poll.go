//go:build linux && (amd64 || arm64)

package sandbox

import (
	"errors"
	"maps"
	"os"
	"slices"
	"time"
)

const (
	// An instance that has used the CPU is measured every minPoll. If that takes more than one part
	// in pollShare of the time, the interval grows, up to maxPoll.
	minPoll, maxPoll, pollShare = 50 * time.Millisecond, 200 * time.Millisecond, 100
	// idlePoll is the interval for other instances, whose last measurement may have skipped their files.
	idlePoll = 2 * time.Second
)

// memoryPoll is the latest measurement of an instance. Only pollMemory's goroutine uses it.
type memoryPoll struct {
	at   time.Time
	rest time.Duration // until the next one
	pids []int
	cpu  time.Duration // of the pids, before the measurement
}

// pollMemory enforces the memory limits until Close, where there are no cgroups or the private
// directories are on a disk.
func (s *Sandbox) pollMemory() {
	for tick := time.Tick(minPoll); ; {
		select {
		case <-s.closing:
			return
		case <-tick:
		}
		s.mu.Lock()
		processes := slices.Collect(maps.Keys(s.processes))
		s.mu.Unlock()
		var sum int64
		for _, p := range processes {
			p.enforceLimit()
			sum += p.polled.Load()
		}
		s.total.polled.Store(sum)
	}
}

// unenforced returns the bytes that count towards the instance's limit, but that no cgroup bounds.
func (p *Process) unenforced(now time.Time) (int64, error) {
	if p.jail.cgroup == nil {
		used, err := p.Memory()
		p.polled.Store(used)
		return used, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reaped {
		return 0, os.ErrProcessDone
	}
	return p.fileBytes(p.processes(), now)
}

// enforceLimit measures the instance if that is due, and kills it if it exceeds its limit.
func (p *Process) enforceLimit() {
	limit := p.limit.Load()
	now := time.Now()
	if limit == 0 || now.Sub(p.poll.at) < p.poll.rest {
		return
	}
	// A process can neither grow nor fork without running, and its clock is cheap to read.
	var cpu time.Duration
	for _, pid := range p.poll.pids {
		own, _ := cpuClock(pid) // an exit changes the sum too
		cpu += own
	}
	if cpu == p.poll.cpu && now.Sub(p.poll.at) < idlePoll {
		return
	}
	used, err := p.unenforced(now)
	p.poll = memoryPoll{at: now, pids: p.living(), cpu: cpu, rest: min(pollShare*time.Since(now), maxPoll)}
	if used <= limit && !errors.Is(err, errFiles) {
		return
	}
	p.mu.Lock()
	if !p.reaped {
		p.state.OOM = used > limit
		p.state.Unmeasurable = err
	}
	p.mu.Unlock()
	p.kill()
}
