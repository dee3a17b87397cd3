//go:build linux && (amd64 || arm64)

package sandbox

import (
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// procMasks lists the entries of /proc that instances see as empty, or cannot write.
type procMasks struct{ files, dirs, readOnly []string }

// hostProcMasks returns those of Docker's defaults that this kernel has, and three more files.
func hostProcMasks() procMasks {
	existing := func(names string) []string {
		return slices.DeleteFunc(strings.Fields(names), func(name string) bool {
			_, err := os.Lstat("/proc/" + name)
			return os.IsNotExist(err)
		})
	}
	return procMasks{
		files:    existing("interrupts kcore keys latency_stats sched_debug timer_list timer_stats cmdline kallsyms key-users"),
		dirs:     existing("acpi asound scsi"),
		readOnly: existing("bus fs irq sys sysrq-trigger"),
	}
}

// mountProc mounts the /proc of the caller's own pid namespace, and masks it.
func (s *script) mountProc(target string, masks procMasks) {
	s.sys("mount proc", unix.SYS_MOUNT, s.str("proc"), s.str(target), s.str("proc"),
		unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, 0)
	for _, name := range masks.files {
		s.sys("mask /proc/"+name, unix.SYS_MOUNT, s.str(os.DevNull), s.str(target+"/"+name), 0, unix.MS_BIND, 0)
	}
	for _, name := range masks.dirs {
		s.sys("mask /proc/"+name, unix.SYS_MOUNT, s.str("tmpfs"), s.str(target+"/"+name), s.str("tmpfs"), unix.MS_RDONLY, s.str("mode=555"))
	}
	for _, name := range masks.readOnly {
		path := target + "/" + name
		s.sys("bind /proc/"+name, unix.SYS_MOUNT, s.str(path), s.str(path), 0, unix.MS_BIND, 0)
		s.setattr("protect /proc/"+name, path, unix.MOUNT_ATTR_RDONLY)
	}
}
