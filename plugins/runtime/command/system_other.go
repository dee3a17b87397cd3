//go:build unix && !linux

package command

import (
	"os"
	"syscall"
)

func adoptOrphans() {}

// groupLeader returns the attributes for a process group leader.
func groupLeader() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// inputFile returns a file containing b, at offset 0.
func inputFile(b []byte) (*os.File, error) {
	f, err := os.CreateTemp("", "input")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		_ = f.Close()
		return nil, err
	}
	if _, err := f.WriteAt(b, 0); err != nil {
		_ = f.Close()
		return nil, err
	}
	return f, nil
}

func pipe2(ends []int) error {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	if err := syscall.Pipe(ends); err != nil {
		return err
	}
	syscall.CloseOnExec(ends[0])
	syscall.CloseOnExec(ends[1])
	return nil
}

// awaitExit has to reap the process, so its pid could be reused before the group is
// killed. That risk is acceptable on platforms used only for development.
func awaitExit(p *process) {
	var status syscall.WaitStatus
	var usage syscall.Rusage
	retry(func() error {
		_, err := syscall.Wait4(p.pid, &status, 0, &usage)
		return err
	})
	p.mu.Lock()
	defer p.mu.Unlock()
	p.status = status
	p.usage = usage
	p.reaped = true
}

func children() []int { return nil }

// peakMemory returns the peak RSS in bytes.
func peakMemory(u *syscall.Rusage) uint64 { return uint64(u.Maxrss) }
