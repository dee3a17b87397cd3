//go:build linux && (amd64 || arm64)

package sandbox

import (
	"maps"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/internal/filetree"
)

// An instance's /sys is a copy of the files that describe the CPUs, with the instance's own
// cgroups mounted in it. Unlike sysfs, the copy has no counters that reveal what other programs do.

// cgroupDir is where programs expect their cgroups.
const cgroupDir = "/sys/fs/cgroup"

// sysFiles matches the files to copy.
var sysFiles = []string{
	"/sys/devices/system/cpu/online", "/sys/devices/system/cpu/offline", "/sys/devices/system/cpu/possible",
	"/sys/devices/system/cpu/present", "/sys/devices/system/cpu/kernel_max",
	"/sys/devices/system/cpu/cpu[0-9]*/online", "/sys/devices/system/cpu/cpu[0-9]*/cpu_capacity",
	"/sys/devices/system/cpu/cpu[0-9]*/topology/*", "/sys/devices/system/cpu/cpu[0-9]*/cache/index*/*",
	"/sys/devices/system/cpu/cpu[0-9]*/cpufreq/cpuinfo_m??_freq", "/sys/devices/system/cpu/cpu[0-9]*/regs/identification/*",
	"/sys/kernel/mm/transparent_hugepage/enabled", "/sys/kernel/mm/transparent_hugepage/hpage_pmd_size",
}

// copySys fills dir with what instances see as /sys.
func (t cgroupTree) copySys(dir string) error {
	if err := filetree.Remove(dir); err != nil {
		return err
	}
	for _, name := range append(slices.Collect(maps.Keys(t.dirs)), "cpuset") {
		if t.version != 1 {
			name = ""
		}
		if err := os.MkdirAll(filepath.Join(dir, "fs/cgroup", name), 0o755); err != nil {
			return err
		}
	}
	copies := map[string]string{} // by content; most files are alike, and each would take a page
	for _, pattern := range sysFiles {
		paths, _ := filepath.Glob(pattern) // the patterns are valid
		for _, path := range paths {
			content, unreadable := os.ReadFile(path)
			if unreadable != nil {
				continue
			}
			target := dir + path[len("/sys"):]
			if err := os.MkdirAll(filepath.Dir(target), 0o755); err != nil {
				return err
			}
			if same := copies[string(content)]; same == "" || os.Link(same, target) != nil {
				if err := os.WriteFile(target, content, 0o444); err != nil {
					return err
				}
				copies[string(content)] = target
			}
		}
	}
	return nil
}

// ShowsMemoryLimit reports whether programs can read Spec.Memory from their cgroup.
func (s *Sandbox) ShowsMemoryLimit() bool { return s.mode.namespaces && s.LimitsMemory() }

// mountCgroups adds the steps that show the instance its own cgroups, read-only. In its cgroup
// namespace they are the roots, in /proc/self/cgroup as in mountinfo.
func (p *plan) mountCgroups(root string) error {
	if p.cgroup == nil {
		return nil
	}
	p.script.sys("create cgroup namespace", unix.SYS_UNSHARE, unix.CLONE_NEWCGROUP).optional = true
	dirs := maps.Clone(p.cgroup.dirs)
	if p.layout.cpuset != "" {
		dirs["cpuset"] = p.layout.cpuset
	}
	for controller, dir := range dirs {
		target := filepath.Join(root, cgroupDir, controller)
		if !p.mode.template {
			p.script.bind(dir, target, readOnly|unix.MOUNT_ATTR_NOEXEC)
			continue
		}
		tree, err := openTree(dir, readOnly|unix.MOUNT_ATTR_NOEXEC)
		if err != nil {
			return err
		}
		p.script.moveMount("mount "+target, p.own(tree), target)
	}
	return nil
}
