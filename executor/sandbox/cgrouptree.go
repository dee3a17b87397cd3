//go:build linux && (amd64 || arm64)

package sandbox

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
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

// v2Controllers are enabled for the instances under version 2.
var v2Controllers = []string{"memory", "pids", "cpu"}

// cgroupMount is a mounted hierarchy and the daemon's cgroup in it.
type cgroupMount struct {
	version     int
	controllers []string
	dir         string // the directory of the daemon's own cgroup
	root        string // the mount point
}

// openCgroups creates the daemon's cgroup tree, preferring version 2. An error explains
// why memory limits are unavailable.
func openCgroups(parent, name string) (cgroupTree, error) {
	mounts, err := cgroupMounts()
	if err != nil {
		return cgroupTree{}, err
	}
	errs := []error{errors.New("no memory controller is mounted")}
	for _, m := range mounts {
		base := m.dir
		if parent != "" {
			base = filepath.Join(m.root, parent)
		}
		if m.version == 2 {
			dir := filepath.Join(base, name)
			if err := prepareV2(base, dir); err != nil {
				errs = append(errs, err)
				continue
			}
			return cgroupTree{version: 2, dirs: map[string]string{"": dir}}, nil
		}
	}
	tree := cgroupTree{version: 1, dirs: map[string]string{}}
	for _, m := range mounts {
		if m.version != 1 {
			continue
		}
		base := m.dir
		if parent != "" {
			base = filepath.Join(m.root, parent)
		}
		for _, controller := range m.controllers {
			if controller == "cpuset" {
				tree.cpuset = m.dir
				continue
			}
			dir := filepath.Join(base, name)
			if err := os.MkdirAll(dir, 0o755); err != nil {
				errs = append(errs, err)
				continue
			}
			tree.dirs[controller] = dir
		}
	}
	if tree.dirs["memory"] == "" {
		tree.remove()
		return cgroupTree{}, errors.Join(errs...)
	}
	return tree, nil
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
		field, kind := strings.Fields(head), strings.Fields(tail)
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
					m.controllers, key = append(m.controllers, option), option
				}
			}
		}
		path, known := paths[key]
		if m.version == 0 || m.version == 1 && len(m.controllers) == 0 || !known {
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

// prepareV2 creates dir under base and enables the controllers. A cgroup that contains
// processes cannot delegate controllers, so if the daemon is alone in base (a systemd
// unit with Delegate=yes), it first moves to a sibling of dir.
func prepareV2(base, dir string) error {
	has, err := os.ReadFile(filepath.Join(base, "cgroup.controllers"))
	if err != nil {
		return err
	}
	if !slices.Contains(strings.Fields(string(has)), "memory") {
		return fmt.Errorf("%s has no memory controller", base)
	}
	if err := enableV2(base); errors.Is(err, unix.EBUSY) {
		procs, _ := os.ReadFile(filepath.Join(base, "cgroup.procs"))
		if strings.TrimSpace(string(procs)) != strconv.Itoa(os.Getpid()) {
			return fmt.Errorf("%s contains processes other than this daemon: %w", base, err)
		}
		if err := os.MkdirAll(filepath.Join(base, "covey-daemon"), 0o755); err != nil {
			return err
		}
		if err := writeFile(filepath.Join(base, "covey-daemon", "cgroup.procs"), "0"); err != nil {
			return err
		}
		if err := enableV2(base); err != nil {
			return err
		}
	} else if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return enableV2(dir)
}

// enableV2 enables the controllers for dir's children. Only memory is required.
func enableV2(dir string) error {
	var memory error
	for _, controller := range v2Controllers {
		err := writeFile(filepath.Join(dir, "cgroup.subtree_control"), "+"+controller)
		if err != nil && controller == "memory" {
			memory = err
		}
	}
	return memory
}
