//go:build linux && (amd64 || arm64)

package sandbox

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// without calls do on a thread for which one system call fails, and then ends that thread.
func without(call uint32, errno unix.Errno, do func() error) error {
	program := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: call, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(errno)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
			done <- err
			return
		}
		filter := &unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]}
		if _, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(filter))); errno != 0 {
			done <- errno
			return
		}
		done <- do()
	}()
	return <-done
}

func TestAnOldKernelIsNamed(t *testing.T) {
	start := func() error {
		cfg := DefaultConfig()
		cfg.DataDir = t.TempDir()
		s, err := New(cfg)
		if err == nil {
			err = s.Close()
		}
		return err
	}
	for kernel, err := range map[string]error{
		"5.8":  without(unix.SYS_CLOSE_RANGE, unix.ENOSYS, start),
		"5.10": without(unix.SYS_CLOSE_RANGE, unix.EINVAL, start),
		"5.11": without(unix.SYS_MOUNT_SETATTR, unix.ENOSYS, checkMounts),
	} {
		if !errors.Is(err, ErrOldKernel) || !strings.Contains(fmt.Sprint(err), "Linux 5.12") {
			t.Errorf("as on Linux %s: %v", kernel, err)
		}
	}
	if err := errors.Join(checkKernel(), checkMounts()); err != nil {
		t.Error(err)
	}
}
