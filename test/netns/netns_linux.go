// Package netns gives tests network namespaces of their own. It needs root.
package netns

import (
	"errors"
	"os"
	"os/exec"
	"runtime"
	"sync"

	"golang.org/x/sys/unix"
)

// thread returns the channel of a thread that lives as long as the program, because the kernel kills a child
// when its parent thread exits. No other thread leaves the program's network namespace.
var thread = sync.OnceValue(func() chan<- func() {
	work := make(chan func())
	go func() {
		runtime.LockOSThread()
		for do := range work {
			do()
		}
	}()
	return work
})

// New creates a namespace that exists until the file is closed, and its processes have ended.
func New() (ns *os.File, err error) {
	err = away(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return os.NewSyscallError("unshare", err)
		}
		ns, err = Current()
		return err
	})
	return ns, err
}

// Current opens the calling thread's namespace.
func Current() (*os.File, error) { return os.Open("/proc/thread-self/ns/net") }

// Do runs do in a namespace. The sockets and the processes that it makes stay there. Calls take turns, so do must be brief.
func Do(ns *os.File, do func() error) error {
	return away(func() error {
		if err := enter(ns); err != nil {
			return err
		}
		return do()
	})
}

// Start starts cmd in a namespace.
func Start(ns *os.File, cmd *exec.Cmd) error { return Do(ns, cmd.Start) }

// TUN creates a device in a namespace, whose IP packets the file reads and writes. With bundles, each
// begins with a virtio header, and may stand for many.
func TUN(ns *os.File, name string, bundles bool) (device *os.File, err error) {
	err = Do(ns, func() error {
		request, err := unix.NewIfreq(name)
		if err != nil {
			return err
		}
		fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
		if err != nil {
			return err
		}
		request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
		if bundles {
			request.SetUint16(request.Uint16() | unix.IFF_VNET_HDR)
		}
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
		if err == nil && bundles {
			err = unix.IoctlSetInt(fd, unix.TUNSETOFFLOAD, unix.TUN_F_CSUM|unix.TUN_F_TSO4)
		}
		device = os.NewFile(uintptr(fd), name)
		return err
	})
	return device, err
}

// away runs do on the thread, and then restores the thread's namespace.
func away(do func() error) error {
	done := make(chan error, 1)
	thread() <- func() {
		home, err := Current()
		if err != nil {
			done <- err
			return
		}
		defer home.Close()
		done <- errors.Join(do(), enter(home))
	}
	return <-done
}

func enter(ns *os.File) error {
	return os.NewSyscallError("setns", unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET))
}
