package devcluster

import (
	"os/exec"
	"runtime"
	"syscall"
)

// tieToParent makes a node stop if this process dies. It also keeps the terminal's Ctrl-C from it, because
// a second signal would end it without cleaning up. Start and wait for cmd on this goroutine, and then call untie.
func tieToParent(cmd *exec.Cmd) (untie func()) {
	runtime.LockOSThread() // the signal follows the thread; see https://go.dev/issue/27505
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
	return runtime.UnlockOSThread
}
