package executor

import (
	"fmt"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/plugins"
)

// The kernel kills one process of an instance at a time, and that process's parent may not notice: the status of
// `sort | wc -l` is that of wc. So a kill fails the call that may have owned the process, as in Slurm and Kubernetes.

// claimWait is how long a call that has finished waits for one of the instance's other calls to claim a kill.
const claimWait = 250 * time.Millisecond

// killCount counts the processes of an instance that the kernel has killed for lack of memory.
type killCount struct {
	// logged is the kernel's count at the last look. claimed counts the calls whose main process was killed.
	logged, claimed atomic.Int64
}

// countKills returns the kernel's count. It logs the kills that are new, and adds them to the metrics.
func countKills(in *instance) int {
	n := int64(in.process.Kills())
	for before := in.kills.logged.Load(); n > before; before = in.kills.logged.Load() {
		if in.kills.logged.CompareAndSwap(before, n) {
			in.p.m.kills.Add(float64(n - before))
			if !in.process.State().Pressure { // the node's shortage has a warning of its own
				in.p.oomKills.add(repeatedKills, 0)
			}
			in.log.Platform(fmt.Sprintf("warning: the kernel has killed %d of the instance's processes for lack of memory", n))
		}
	}
	return int(n)
}

// ownsProcesses reports whether the call has a process to itself, so that it depends on that process's children.
func (s *slot) ownsProcesses() bool {
	in := s.in
	return in.forks() || in.spec.traits().Stdio || in.p.concurrency() == 1
}

// lostProcess returns the error for a call that has returned a result, if one of its processes may have been killed.
// The kernel does not say whose process it was, so a kill that no other call claims fails all that were running.
func (s *slot) lostProcess() error {
	if !s.ownsProcesses() {
		return nil
	}
	in := s.in
	kills := countKills(in)
	unclaimed := func() bool { return kills > max(s.kills, int(in.kills.claimed.Load())) }
	for waited := time.Duration(0); unclaimed() && in.log.Running() > 1 && waited < claimWait; waited += claimWait / 25 {
		backoff.Sleep(in.p.e.ctx, claimWait/25)
	}
	if !unclaimed() {
		return nil
	}
	return &plugins.FunctionError{Type: plugins.TypeOutOfMemory, Message: "the result may be wrong", Unhandled: true}
}

// explainKill adds to a call's error that the kernel has killed one of the instance's processes, if it has.
// It then replaces the instance, so that the kill explains no later error.
func (s *slot) explainKill(failure *plugins.FunctionError) {
	in := s.in
	state := in.process.State()
	if !state.OOM {
		return
	}
	if failure.ExitCode == 128+int(syscall.SIGKILL) {
		in.kills.claimed.Add(1)
	}
	files := in.process.FileMemory()
	in.p.crashed(state)
	in.stop(stop{when: afterCalls, reason: "one of its processes ran out of memory"})
	if state.Pressure {
		failure.Message += "; one of the instance's processes was killed because the node ran out of memory, so retry the call"
		if s.ownsProcesses() {
			failure.Type = plugins.TypeMemoryPressure
		}
		return
	}
	failure.Message += fmt.Sprintf("; one of the instance's processes ran out of memory, at the limit of %v", setting.Bytes(in.limit))
	if files < in.limit/10 {
		failure.Message += "; raise --memory"
		return
	}
	failure.Message += fmt.Sprintf(", of which files in /tmp take %d MiB; raise --memory, or set scratch to keep them on disk", files>>20)
}
