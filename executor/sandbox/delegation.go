//go:build linux && (amd64 || arm64)

package sandbox

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	systemd "github.com/coreos/go-systemd/v22/dbus"
	"github.com/godbus/dbus/v5"
	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/errdefs"
)

// Under version 2, a cgroup has either processes or children with controllers. The daemon must
// therefore rearrange a cgroup, and it may do that only to one that is its own. See
// executor/sandbox/DESIGN.md.

// daemonCgroup is the child to which the processes of the daemon's cgroup move.
const daemonCgroup = "covey-daemon"

// scopeTimeout bounds one request to systemd.
const scopeTimeout = 15 * time.Second

// v2Controllers are enabled for the instances under version 2. Only memory is required.
var v2Controllers = []string{"memory", "pids", "cpu"}

// placement is what the path of a cgroup says about it. Its paths start at the mount point.
type placement struct {
	base  string // the cgroup, or its parent if a daemon has rearranged that already
	unit  string // the innermost systemd unit that contains base, or ""
	slice string // the innermost slice of the system's manager that contains base, or "/"
	login bool   // base belongs to a user's session, terminal or own manager
}

func placementOf(path string) placement {
	if filepath.Base(path) == daemonCgroup {
		path = filepath.Dir(path)
	}
	// WSL starts its shells in init.scope.
	p := placement{base: path, slice: "/", login: strings.HasPrefix(path, "/user.slice/") || path == "/init.scope"}
	dir := "/"
	for name := range strings.SplitSeq(path, "/") {
		dir = filepath.Join(dir, name)
		switch filepath.Ext(name) {
		case ".service", ".scope":
			p.unit = dir
		case ".slice":
			if p.unit == "" {
				p.slice = dir
			}
		}
	}
	return p
}

// claimCgroup returns the directory of a cgroup that holds the daemon, and whose children have
// the controllers. Several daemons may call it at once, also within one process.
func claimCgroup(m cgroupMount) (string, error) {
	p := placementOf(filepath.Join("/", strings.TrimPrefix(m.dir, m.root)))
	base := filepath.Join(m.root, p.base)
	unit := filepath.Join(m.root, p.unit)
	if err := unix.Access(base, unix.W_OK); err != nil {
		return "", &os.PathError{Op: "create a cgroup in", Path: base, Err: err}
	}
	switch {
	case p.unit == "":
		// The top of the mount is a container's cgroup, or the machine's, which needs no rearranging.
		shared := slices.ContainsFunc(cgroupPids(base), func(pid int) bool { return pid != os.Getpid() })
		if shared && p.base != "/" {
			return "", errdefs.WithRemedy(fmt.Errorf("the cgroup %s also holds other programs", p.base),
				"start the node in a cgroup of its own, or its container with --cgroupns=private")
		}
		unit = base
	case isDelegated(unit):
	case !p.login:
		return "", notDelegated(fmt.Errorf("systemd has not delegated the cgroup of %s", filepath.Base(unit)))
	case os.Geteuid() != 0:
		return "", fmt.Errorf("leave the cgroup of %s: %w", filepath.Base(unit), unix.EPERM)
	default:
		scope, err := leaveLogin(m.root, p)
		if err != nil {
			return "", notDelegated(err)
		}
		base = scope
		unit = scope
	}
	return base, handDown(unit, base)
}

func notDelegated(err error) error {
	return errdefs.WithRemedy(err, "set Delegate=yes in the node's unit, or start it with `systemd-run --scope -p Delegate=yes`")
}

// isDelegated reports whether a unit has Delegate=yes. systemd marks its cgroup for root since
// version 244, and for all users since version 251.
func isDelegated(dir string) bool {
	return slices.ContainsFunc([]string{"trusted.delegate", "user.delegate"}, func(name string) bool {
		_, err := unix.Getxattr(dir, name, nil)
		return err == nil
	})
}

// leaveLogin moves the daemon to a new scope in the same slice, and returns the scope's directory.
// It refuses to leave a limit on memory or CPU behind. Most units have one on tasks, which it takes along.
func leaveLogin(root string, p placement) (string, error) {
	tasks := ^uint64(0) // systemd's "infinity"
	for dir := p.base; dir != p.slice; dir = filepath.Dir(dir) {
		for _, file := range []string{"memory.max", "memory.high", "cpu.max", "cpuset.cpus", "io.max"} {
			text, _ := os.ReadFile(filepath.Join(root, dir, file)) // it is absent without its controller
			if limit := strings.Fields(string(text)); len(limit) > 0 && limit[0] != "max" {
				return "", fmt.Errorf("systemd has not delegated the cgroup of %s, and leaving it would escape its %s", filepath.Base(dir), file)
			}
		}
		if limit, err := readInt(filepath.Join(root, dir, "pids.max")); err == nil {
			tasks = min(tasks, uint64(limit))
		}
	}
	slice := filepath.Base(p.slice)
	if p.slice == "/" {
		slice = "-.slice"
	}
	scope := filepath.Join(root, p.slice, fmt.Sprintf("covey-%d.scope", os.Getpid()))
	if err := enterScope(filepath.Base(scope), slice, tasks); err != nil {
		return "", fmt.Errorf("ask systemd for a scope: %w", err)
	}
	return scope, nil
}

// enterScope has systemd move this process to a delegated scope, which ends with its last process.
func enterScope(name, slice string, tasks uint64) error {
	ctx, cancel := context.WithTimeout(context.Background(), scopeTimeout)
	defer cancel()
	conn, err := systemd.NewWithContext(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = conn.StartTransientUnitContext(ctx, name, "fail", []systemd.Property{
		systemd.PropDescription("Covey node"),
		systemd.PropSlice(slice),
		systemd.PropPids(0), // the sender, in any PID namespace
		{Name: "Delegate", Value: dbus.MakeVariant(true)},
		{Name: "TasksMax", Value: dbus.MakeVariant(tasks)},
		{Name: "CollectMode", Value: dbus.MakeVariant("inactive-or-failed")},
	}, nil)
	// Another sandbox of this process may have asked first, so wait for the move and not for a job.
	refusal, _ := errors.AsType[dbus.Error](err)
	if err != nil && refusal.Name != "org.freedesktop.systemd1.UnitExists" {
		return err
	}
	for backoff.Sleep(ctx, 2*time.Millisecond) {
		own, err := os.ReadFile("/proc/self/cgroup")
		if err != nil || strings.Contains(string(own), "/"+name) {
			return err
		}
	}
	return fmt.Errorf("it did not start %s within %v", name, scopeTimeout)
}

// handDown enables the controllers for the children of dir, after moving its processes to
// daemonCgroup. If dir lacks them itself, as with systemd's DelegateSubgroup, it starts as far up as top.
func handDown(top, dir string) error {
	has, err := os.ReadFile(filepath.Join(dir, "cgroup.controllers"))
	if err != nil {
		return err
	}
	if !slices.Contains(strings.Fields(string(has)), "memory") {
		if dir == top {
			return errdefs.WithRemedy(fmt.Errorf("%s has no memory controller", dir), enableMemory)
		}
		if err := handDown(top, filepath.Dir(dir)); err != nil {
			return err
		}
	}
	if err := enableControllers(dir); !errors.Is(err, unix.EBUSY) {
		return err
	}
	leaf := filepath.Join(dir, daemonCgroup)
	if err := os.MkdirAll(leaf, 0o755); err != nil {
		return err
	}
	for _, pid := range cgroupPids(dir) {
		err := writeFile(filepath.Join(leaf, "cgroup.procs"), strconv.Itoa(pid))
		if err != nil && !errors.Is(err, unix.ESRCH) {
			return err
		}
	}
	return enableControllers(dir) // if a process has forked meanwhile, Sandbox.detect tries again
}

// enableControllers stops if memory fails. In a cgroup with processes the others would succeed,
// and turn it into a threaded one.
func enableControllers(dir string) error {
	for _, controller := range v2Controllers {
		err := writeFile(filepath.Join(dir, "cgroup.subtree_control"), "+"+controller)
		if err != nil && controller == "memory" {
			return err
		}
	}
	return nil
}
