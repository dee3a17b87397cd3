// Package sandbox starts and isolates instance processes. It is the only package
// through which the daemon starts them, and it knows nothing about functions or
// plugins. It takes a program and descriptors, and returns a [Process] that represents
// the whole process tree.
//
// # Guarantees
//
// When the daemon runs as root (LevelIsolated and above), an instance:
//
//   - runs under its own uid, with no capabilities and no way to gain any;
//   - inherits only the descriptors and environment in its Spec;
//   - sees only its private directory, a private /tmp, read-only system directories, its
//     own payloads (input.go) and its own processes, and not the daemon's data or other
//     instances' files, sockets, memory, environments or descriptors;
//   - has its own network, which it can leave only through Config.Gateway;
//   - has limits on memory, processes and descriptors;
//   - is killed entirely when its main process exits, on Kill, or when the daemon dies,
//     even by SIGKILL.
//
// With Spec.Image, the instance sees the image instead of the system directories, and is
// root of a user namespace that gives it no privilege on the host (image.go).
//
// On other machines the guarantees are weaker. Describe reports them, and Start refuses
// instances that require more (Spec.MinLevel).
//
// The sandbox protects against mistakes, snooping and common exploits. It does not
// isolate hostile tenants, because all instances share a kernel. Without a memory
// cgroup, it limits memory and files by polling (poll.go).
//
// # How a start works
//
// New sets up a launcher thread in a mount namespace that contains only what instances
// may see (launcher.go, namespace.go). It also fills a pool of jails, each with a uid,
// a directory, a cgroup and a network namespace (jail.go). A start builds a script of
// system calls (plan.go, script.go) and forks the shim, a few hundred bytes of assembly
// (shim.go), from the launcher thread. The shim runs the script in new namespaces:
//
//	set death signal         die with the daemon
//	join cgroup and network  privileged steps come first
//	send sockets             for the gateway (network.go)
//	mount /proc, /tmp, Dir   /proc is masked (proc.go), /sys is a copy (sys.go)
//	rlimits, non-dumpable    pid 1 cannot be traced
//	fork ─┬─ pid 1: reap children, report pid 2's exit status, exit
//	      └─ pid 2: setsid, setuid, no_new_privs, seccomp, exec
//
// The function never runs as this pid 1, which ignores signals with default actions and has
// to reap orphans. When pid 1 exits, the kernel kills the rest of the namespace before
// notifying the parent. Kill and Done rely on that. An image can have a nested pid 1 (init.go).
//
// Most of this happens in advance. Each jail has a parked shim that waits just before
// the exec (park.go), so Start costs only one message and the exec. BenchmarkStart
// measures the overhead over a bare exec.
//
// The package requires Linux 5.12 or later. It selects mechanisms once, by trying them
// (mode.go), because containers, security modules and sysctls can disable them on any
// kernel version.
package sandbox
