//go:build linux && (amd64 || arm64)

package sandbox

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/covey-dev/covey/internal/errdefs"
)

// cgroupTree is the parent of this daemon's instance cgroups. Each instance has a
// directory in each of dirs. Version 2 has one hierarchy; version 1 has one per
// controller. The zero value means that cgroups are unavailable.
type cgroupTree struct {
	version int
	dirs    map[string]string // controller → the daemon's directory; v2: "" → directory
	// cpuset is the daemon's own cgroup of that controller under version 1, which instances stay
	// in. Java ignores all limits unless it is mounted.
	cpuset string
}

// v1Controllers lists the hierarchies joined under version 1. Each adds about 50 µs to
// a start, so pids is omitted: the daemon is root under version 1, and the per-user
// process limit does the same job.
var v1Controllers = []string{"memory", "cpu", "cpuacct"}

// enableMemory is the remedy for a missing memory controller.
const enableMemory = "boot with cgroup_enable=memory, and give the node's unit or container that controller"

// cgroupMount is a mounted hierarchy and the daemon's cgroup in it.
type cgroupMount struct {
	version     int
	controllers []string
	dir         string // the directory of the daemon's own cgroup
	root        string // the mount point
}

// openCgroups creates the daemon's cgroup tree, in the version that has the memory controller. The
// tree is subject to the daemon's own limits. An error explains why memory limits are unavailable.
func openCgroups(name string) (cgroupTree, error) {
	mounts, err := cgroupMounts()
	if err != nil {
		return cgroupTree{}, err
	}
	if slices.ContainsFunc(mounts, func(m cgroupMount) bool { return slices.Contains(m.controllers, "memory") }) {
		return openV1(mounts, name)
	}
	// A later mount at the usual place hides an earlier one.
	for _, m := range slices.Backward(mounts) {
		if m.version == 2 && m.root == cgroupDir {
			return openV2(m, name)
		}
	}
	return cgroupTree{}, errdefs.WithRemedy(errors.New("no memory controller is mounted at "+cgroupDir), enableMemory)
}

func openV1(mounts []cgroupMount, name string) (cgroupTree, error) {
	tree := cgroupTree{version: 1, dirs: map[string]string{}}
	var noMemory error
	for _, m := range mounts {
		for _, controller := range m.controllers {
			if controller == "cpuset" {
				tree.cpuset = m.dir
				continue
			}
			dir := filepath.Join(m.dir, name)
			if err := os.MkdirAll(dir, 0o755); err == nil {
				tree.dirs[controller] = dir
			} else if controller == "memory" {
				noMemory = err
			}
		}
	}
	if tree.dirs["memory"] == "" {
		tree.remove()
		return cgroupTree{}, noMemory
	}
	return tree, nil
}

func openV2(m cgroupMount, name string) (cgroupTree, error) {
	base, err := claimCgroup(m)
	if err != nil {
		return cgroupTree{}, err
	}
	dir := filepath.Join(base, name)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return cgroupTree{}, err
	}
	if err := enableControllers(dir); err != nil {
		return cgroupTree{}, errors.Join(err, os.Remove(dir))
	}
	return cgroupTree{version: 2, dirs: map[string]string{"": dir}}, nil
}

// cgroupMounts returns the relevant mounted hierarchies.
func cgroupMounts() ([]cgroupMount, error) {
	info, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return nil, err
	}
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return nil, err
	}
	return parseCgroupMounts(string(info), string(own)), nil
}

// parseCgroupMounts joins the mount points in mountinfo with the paths in
// /proc/self/cgroup. See proc(5) and cgroups(7) for the formats.
func parseCgroupMounts(mountinfo, own string) []cgroupMount {
	paths := map[string]string{} // controller, or "" for version 2 → path
	for line := range strings.Lines(own) {
		if part := strings.SplitN(strings.TrimSpace(line), ":", 3); len(part) == 3 {
			for _, controller := range strings.Split(part[1], ",") {
				paths[controller] = part[2]
			}
		}
	}
	var mounts []cgroupMount
	for line := range strings.Lines(mountinfo) {
		head, tail, ok := strings.Cut(line, " - ")
		field := strings.Fields(head)
		kind := strings.Fields(tail)
		if !ok || len(field) < 5 || len(kind) < 3 {
			continue
		}
		m := cgroupMount{root: field[4]}
		key := ""
		switch kind[0] {
		case "cgroup2":
			m.version = 2
		case "cgroup":
			m.version = 1
			for _, option := range strings.Split(kind[2], ",") {
				if option == "cpuset" || slices.Contains(v1Controllers, option) {
					m.controllers = append(m.controllers, option)
					key = option
				}
			}
		}
		path, known := paths[key]
		relevant := m.version == 2 || len(m.controllers) > 0
		if !relevant || !known {
			continue
		}
		// In a container the mount may show only a part of the hierarchy.
		if field[3] != "/" {
			path = strings.TrimPrefix(path, field[3])
		}
		m.dir = filepath.Join(m.root, path)
		mounts = append(mounts, m)
	}
	return mounts
}
