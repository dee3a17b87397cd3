//go:build linux && (amd64 || arm64)

package sandbox

import (
	"errors"
	"fmt"
	"math"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/internal/errdefs"
)

// The system calls are tried instead of comparing versions, because distributions add them to older kernels.

// checkKernel returns ErrOldKernel if no mode can work. All need close_range's flag from Linux 5.11.
func checkKernel() error {
	err := unix.CloseRange(math.MaxInt32, math.MaxInt32, unix.CLOSE_RANGE_CLOEXEC) // there is no such descriptor
	if isAny(err, unix.ENOSYS, unix.EINVAL) {
		return oldKernel("close_range with CLOSE_RANGE_CLOEXEC")
	}
	return nil
}

// checkMounts returns ErrOldKernel if no mode with namespaces can work. They need mount_setattr from Linux 5.12.
func checkMounts() error {
	if errors.Is(unix.MountSetattr(-1, "", 0, new(unix.MountAttr)), unix.ENOSYS) { // it changes nothing
		return oldKernel("mount_setattr")
	}
	return nil
}

func oldKernel(call string) error {
	return errdefs.WithRemedy(fmt.Errorf("%w, and this kernel (%s) lacks %s", ErrOldKernel, kernelRelease(), call),
		"upgrade the kernel or, in a container, its seccomp profile")
}

// kernelRelease returns a text such as 6.1.0-13-amd64, or "" if it is unknown.
func kernelRelease() string {
	var name unix.Utsname
	_ = unix.Uname(&name)
	return unix.ByteSliceToString(name.Release[:])
}
