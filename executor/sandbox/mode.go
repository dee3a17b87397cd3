//go:build linux && (amd64 || arm64)

package sandbox

import "os"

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
	// template copies a prepared mount namespace instead of building the root on every
	// start.
	template bool
	// landlock restricts paths where there is no mount namespace.
	landlock bool
	// seccomp loads the system call filter.
	seccomp bool
}

// modesFor lists the modes to try, strongest first. The last has no requirements.
func modesFor(euid int) []mode {
	if euid == 0 {
		return []mode{
			{name: "root with namespaces from a template", uids: true, namespaces: true, template: true, seccomp: true},
			{name: "root with namespaces", uids: true, namespaces: true, seccomp: true},
			{name: "root without namespaces", uids: true, landlock: true, seccomp: true},
			{name: "root without landlock", uids: true, seccomp: true},
			{name: "process group"},
		}
	}
	return []mode{
		{name: "user namespace", userns: true, namespaces: true, seccomp: true},
		{name: "landlock", landlock: true, seccomp: true},
		{name: "system call filter", seccomp: true},
		{name: "process group"},
	}
}

// level returns the mode's level, given whether network isolation and memory limits are
// available.
func (m mode) level(network, memory bool) Level {
	switch {
	case m.namespaces && m.seccomp && network && memory:
		return LevelLimited
	case m.namespaces && m.seccomp:
		return LevelIsolated
	case m.uids || m.landlock:
		return LevelHidden
	}
	return LevelNone
}

// features lists the mode's mechanisms for Describe.
func (m mode) features() []Feature {
	euid := "needs root"
	if os.Geteuid() == 0 {
		euid = ""
	}
	return []Feature{
		{Name: "user id per instance", OK: m.uids, Detail: euid},
		{Name: "user namespace", OK: m.userns},
		{Name: "pid, mount, ipc and uts namespaces", OK: m.namespaces},
		{Name: "landlock", OK: m.landlock},
		{Name: "system call filter", OK: m.seccomp},
	}
}
