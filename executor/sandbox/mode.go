//go:build linux && (amd64 || arm64)

package sandbox

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
)

// mode is a combination of isolation mechanisms. Cgroups are handled separately,
// because they limit rather than isolate and are available independently.
type mode struct {
	name string
	// uids gives each instance its own uid. It requires root.
	uids bool
	// userns gives each instance a user namespace, which lets a non-root daemon create
	// the other namespaces.
	userns bool
	// namespaces enables the pid, mount, ipc, uts and network namespaces, with the shim
	// as pid 1.
	namespaces bool
	// hostNetwork leaves out the network namespace, where the kernel cannot connect one.
	hostNetwork bool
	// template copies a prepared mount namespace instead of building the root on every
	// start, as a user namespace must.
	template bool
	// landlock restricts paths where there is no mount namespace.
	landlock bool
	// seccomp loads the system call filter.
	seccomp bool
}

// modesFor lists the modes to try, strongest first: one with namespaces, one for machines that deny
// them, and one without requirements. See executor/sandbox/DESIGN.md.
func modesFor(euid int) []mode {
	if euid == 0 {
		return []mode{
			{name: "root with namespaces", uids: true, namespaces: true, template: true, seccomp: true},
			{name: "root without namespaces", uids: true, landlock: landlockABI() > 0, seccomp: true},
			{name: "process group"},
		}
	}
	return []mode{
		{name: "user namespace", userns: true, namespaces: true, seccomp: true},
		{name: "landlock", landlock: true, seccomp: true},
		{name: "process group"},
	}
}

// ownNetwork reports whether each instance has a network namespace.
func (m mode) ownNetwork() bool { return m.namespaces && !m.hostNetwork }

// level returns the mode's level, given whether network isolation and memory limits are
// available.
func (m mode) level(network, memory bool) Level {
	switch isolated := m.namespaces && m.seccomp; {
	case isolated && network && memory:
		return LevelFull
	case isolated:
		return LevelIsolated
	case m.uids || m.landlock:
		return LevelHidden
	}
	return LevelNone
}

// limitsProcesses reports whether RLIMIT_NPROC counts only the instance's processes.
// The kernel counts per user, and since Linux 5.14 also per user namespace.
func (m mode) limitsProcesses() bool {
	if !m.userns {
		return m.uids
	}
	var major, minor int
	_, _ = fmt.Sscanf(kernelRelease(), "%d.%d", &major, &minor) // an unknown release counts as old
	return major > 5 || major == 5 && minor >= 14
}

// Level returns the level of every instance on this machine.
func (s *Sandbox) Level() Level { return s.description.Level }

// LimitsMemory reports whether the kernel enforces Spec.Memory. If not, the sandbox polls, and may miss a brief excess.
func (s *Sandbox) LimitsMemory() bool { return s.tree.version != 0 }

// Describe returns a copy of what New has detected.
func (s *Sandbox) Describe() Description {
	d := s.description
	d.Warnings = slices.Clone(d.Warnings)
	return d
}

func (s *Sandbox) warn(format string, args ...any) {
	s.description.Warnings = append(s.description.Warnings, strings.ReplaceAll(fmt.Sprintf(format, args...), "\n", "; "))
}

// describe builds and logs the description of the chosen mode.
func (s *Sandbox) describe(failed []error) {
	network := s.mode.ownNetwork()
	memory := s.tree.version != 0
	d := &s.description
	d.Level = s.mode.level(network, memory)
	d.Lacks = s.lacks()
	for _, err := range failed {
		s.warn("not available: %v", err)
	}
	if !s.mode.namespaces {
		s.warn("an instance that escapes its process group is killed only when the daemon restarts")
	}
	if !network {
		s.networkProblem = cmp.Or(s.networkProblem, "this user cannot create namespaces")
		s.warn("functions share the host's network (%s), so any local process can reach the port of a web app", s.networkProblem)
	}
	if !s.mode.namespaces && !s.mode.landlock {
		s.warn("functions can read the command lines of other processes")
	}
	if !s.mode.limitsProcesses() && s.tree.version != 2 {
		s.warn("only its memory limit bounds the number of processes that a function starts")
	}
	if s.mode.landlock && !s.mode.uids && landlockABI() < landlockUnixABI {
		s.warn("functions can connect to each other's Unix sockets: this kernel's landlock does not cover them")
	}
	if d.Level == LevelNone {
		s.warn("functions can read every file that the daemon can, including its data directory")
	}
	switch old := checkMounts(); {
	case !s.mode.namespaces && old != nil:
		d.Remedy = old.Error()
	case !s.mode.namespaces && os.Geteuid() != 0:
		d.Remedy = userNamespaceRemedy(os.DirFS("/proc/sys"))
	case !s.mode.namespaces:
		d.Remedy = privilegeRemedy()
	case d.Remedy == "" && len(d.Warnings) > 0:
		d.Remedy = "fix the cause and restart the node"
	}
	s.log.Info().Stringer("sandbox", d.Level).Str("mode", s.mode.name).Msg("sandbox detected")
}

// lacks returns Description.Lacks.
func (s *Sandbox) lacks() string {
	var missing []string
	if s.Level() == LevelNone {
		missing = append(missing, "protection of files")
	}
	if !s.mode.namespaces {
		missing = append(missing, "namespaces", "images")
	}
	if !s.mode.ownNetwork() {
		missing = append(missing, "network rules")
	}
	if !s.LimitsMemory() {
		missing = append(missing, "exact memory limits")
	}
	if !s.mode.template {
		missing = append(missing, "prewarming")
	}
	return strings.Join(missing, ", ")
}

// privilegeRemedy is the remedy if the kernel has denied the daemon something.
func privilegeRemedy() string {
	if os.Geteuid() != 0 {
		return "run covey as root"
	}
	return "run the container with --privileged, or remove the restrictions from the node's unit"
}

// userNamespaceRemedy names the setting that denies an ordinary user namespaces.
func userNamespaceRemedy(sysctls fs.FS) string {
	for _, sysctl := range []struct{ name, denies, allows string }{
		{"user.max_user_namespaces", "0", "15000"},
		{"kernel.unprivileged_userns_clone", "0", "1"},
		{"kernel.apparmor_restrict_unprivileged_userns", "1", "0"},
	} {
		value, _ := fs.ReadFile(sysctls, strings.ReplaceAll(sysctl.name, ".", "/")) // few kernels have all three
		if strings.TrimSpace(string(value)) == sysctl.denies {
			return fmt.Sprintf("run covey as root, or allow user namespaces with `sudo sysctl %s=%s`", sysctl.name, sysctl.allows)
		}
	}
	return "run covey as root (in a container, with --privileged), or allow user namespaces in its AppArmor or seccomp profile"
}
