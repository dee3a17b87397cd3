package command

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// adoptOrphans makes this process a subreaper, so that it can find and reap orphans. In
// a sandbox it may already be pid 1.
func adoptOrphans() { _ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) }

// groupLeader returns the attributes for a process group leader that dies with its
// parent.
func groupLeader() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// inputFile returns a file containing b, at offset 0. Unlike a pipe, a file needs no
// goroutine to feed it.
func inputFile(b []byte) (*os.File, error) {
	fd, err := unix.MemfdCreate("input", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	f := os.NewFile(uintptr(fd), "input")
	if len(b) == 0 {
		return f, nil
	}
	// WriteAt leaves the offset at 0.
	if _, err := f.WriteAt(b, 0); err != nil {
		_ = f.Close()
		return nil, err
	}
	return f, nil
}

func pipe2(ends []int) error { return syscall.Pipe2(ends, syscall.O_CLOEXEC) }

// awaitExit waits for the process to exit without reaping it.
func awaitExit(p *process) {
	retry(func() error { return unix.Waitid(unix.P_PID, p.pid, nil, unix.WEXITED|unix.WNOWAIT, nil) })
}

// children returns the pids of this process's children.
func children() (found []int) {
	lists, _ := filepath.Glob("/proc/self/task/*/children")
	if len(lists) == 0 {
		return scanChildren()
	}
	for _, list := range lists {
		text, _ := os.ReadFile(list) // the thread may have exited
		for field := range bytes.FieldsSeq(text) {
			if pid, err := strconv.Atoi(string(field)); err == nil {
				found = append(found, pid)
			}
		}
	}
	return found
}

// scanChildren is children for a kernel without CONFIG_PROC_CHILDREN.
func scanChildren() []int {
	entries, _ := os.ReadDir("/proc") // without it, no child is known
	var found []int
	for _, entry := range entries {
		name := entry.Name()
		pid, err := strconv.Atoi(name)
		if err != nil {
			continue
		}
		stat, err := os.ReadFile("/proc/" + name + "/stat")
		if err != nil {
			continue
		}
		// The command name may contain parentheses. The state and ppid follow the last
		// one.
		fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
		if len(fields) > 1 && string(fields[1]) == strconv.Itoa(os.Getpid()) {
			found = append(found, pid)
		}
	}
	return found
}

// peakMemory returns the peak RSS in bytes. Linux reports kilobytes.
func peakMemory(u *syscall.Rusage) uint64 { return uint64(u.Maxrss) << 10 }
