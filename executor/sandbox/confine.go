//go:build linux && (amd64 || arm64)

package sandbox

import (
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// limits adds the resource limits. They precede the uid change, because setting another
// user's limits requires CAP_SYS_RESOURCE. RLIMIT_AS is not set: Node, wasm and Go
// reserve far more address space than they use.
func (s *script) limits(noFile, pids int, limitProcesses bool) {
	set := func(name string, resource int, value uint64) {
		// Stay within the daemon's own hard limit.
		var have unix.Rlimit
		if unix.Getrlimit(resource, &have) == nil {
			value = min(value, have.Max)
		}
		s.sys("limit "+name, unix.SYS_PRLIMIT64, 0, uintptr(resource), s.words(value, value), 0)
	}
	set("descriptors", unix.RLIMIT_NOFILE, uint64(noFile))
	set("core dumps", unix.RLIMIT_CORE, 0)
	set("priority", unix.RLIMIT_NICE, 0)
	set("real-time priority", unix.RLIMIT_RTPRIO, 0)
	set("message queues", unix.RLIMIT_MSGQUEUE, 0)
	set("pending signals", unix.RLIMIT_SIGPENDING, 1024)
	if limitProcesses {
		set("processes", unix.RLIMIT_NPROC, uint64(pids))
	}
}

// defaultSignals resets all signal dispositions. Under nohup, for example, the instance
// would otherwise inherit an ignored SIGHUP.
func (s *script) defaultSignals() {
	zero := s.words(0, 0, 0, 0) // kernel struct sigaction with SIG_DFL
	for sig := uintptr(1); sig < 32; sig++ {
		if sig != uintptr(unix.SIGKILL) && sig != uintptr(unix.SIGSTOP) {
			s.sys("reset signals", unix.SYS_RT_SIGACTION, sig, zero, 0, 8)
		}
	}
	s.sys("unblock signals", unix.SYS_RT_SIGPROCMASK, unix.SIG_SETMASK, zero, 0, 8)
}

// identity switches to the instance's uid and gid. Leaving uid 0 also drops all
// capabilities.
func (s *script) identity(uid uint32) {
	id := uintptr(uid)
	s.sys("drop groups", unix.SYS_SETGROUPS, 0, 0)
	s.sys("set group", unix.SYS_SETRESGID, id, id, id)
	s.sys("set user", unix.SYS_SETRESUID, id, id, id)
}

// dropCapabilities drops the capabilities that the user namespace granted for setup,
// except for the bits in keep.
func (s *script) dropCapabilities(keep uint64) {
	s.sys("clear ambient capabilities", unix.SYS_PRCTL, unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0)
	for c := uintptr(0); c <= unix.CAP_LAST_CAP; c++ {
		if keep&(1<<c) == 0 {
			s.sys("drop capability", unix.SYS_PRCTL, unix.PR_CAPBSET_DROP, c, 0, 0, 0).optional = true
		}
	}
	header := s.words(unix.LINUX_CAPABILITY_VERSION_3)                                // version and pid 0
	s.sys("drop capabilities", unix.SYS_CAPSET, header, s.words(keep|keep<<32, 0, 0)) // effective and permitted
}

// noNewPrivs disables setuid programs and file capabilities.
func (s *script) noNewPrivs() {
	s.sys("set no_new_privs", unix.SYS_PRCTL, unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
}

// Access rights of a landlock rule.
const (
	landlockRead = unix.LANDLOCK_ACCESS_FS_EXECUTE | unix.LANDLOCK_ACCESS_FS_READ_FILE | unix.LANDLOCK_ACCESS_FS_READ_DIR
	landlockFile = unix.LANDLOCK_ACCESS_FS_EXECUTE | unix.LANDLOCK_ACCESS_FS_READ_FILE
	landlockAll  = unix.LANDLOCK_ACCESS_FS_MAKE_SYM<<1 - 1 // every right of the first ABI
	// Rights added in ABI 2, 3 and 5: cross-directory links, truncation and device
	// ioctls.
	landlockRefer    = unix.LANDLOCK_ACCESS_FS_REFER
	landlockTruncate = unix.LANDLOCK_ACCESS_FS_TRUNCATE
	landlockIoctl    = unix.LANDLOCK_ACCESS_FS_IOCTL_DEV
	// landlockUnix controls connecting to pathname sockets. On older ABIs, instances
	// that share a uid can reach each other's sockets.
	landlockUnix    = unix.LANDLOCK_ACCESS_FS_RESOLVE_UNIX
	landlockUnixABI = 9
)

// landlockABI returns the kernel's version of landlock, 0 for none.
func landlockABI() int {
	abi, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, 0, 0, unix.LANDLOCK_CREATE_RULESET_VERSION)
	if errno != 0 {
		return 0
	}
	return int(abi)
}

// landlockRules lists the paths that an instance may access when there is no mount
// namespace.
type landlockRules struct {
	abi   int
	write []string
	read  []string
}

// ruleset builds a ruleset descriptor for the shim to enforce on itself. It skips paths
// that do not exist.
func (r landlockRules) ruleset() (*os.File, error) {
	handled := uint64(landlockAll)
	for abi, right := range map[int]uint64{2: landlockRefer, 3: landlockTruncate, 5: landlockIoctl, landlockUnixABI: landlockUnix} {
		if r.abi >= abi {
			handled |= right
		}
	}
	attr := unix.LandlockRulesetAttr{Handled_access_fs: handled}
	size := uintptr(8) // the kernel rejects unknown fields
	if r.abi >= 6 {    // block abstract sockets and signals outside the sandbox
		attr.Scoped = unix.LANDLOCK_SCOPE_ABSTRACT_UNIX_SOCKET | unix.LANDLOCK_SCOPE_SIGNAL
		size = 24
	}
	fd, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, uintptr(unsafe.Pointer(&attr)), size, 0)
	if errno != 0 {
		return nil, os.NewSyscallError("landlock_create_ruleset", errno)
	}
	rules := os.NewFile(fd, "landlock")
	add := func(path string, access uint64) error {
		info, err := os.Stat(path)
		if err != nil {
			return nil
		}
		if !info.IsDir() {
			access &= landlockFile | unix.LANDLOCK_ACCESS_FS_WRITE_FILE | landlockTruncate | landlockIoctl
		}
		at, err := unix.Open(path, unix.O_PATH|unix.O_CLOEXEC, 0)
		if err != nil {
			return &os.PathError{Op: "open", Path: path, Err: err}
		}
		defer unix.Close(at)
		rule := unix.LandlockPathBeneathAttr{Allowed_access: access & handled, Parent_fd: int32(at)}
		_, _, errno := unix.Syscall6(unix.SYS_LANDLOCK_ADD_RULE, fd, unix.LANDLOCK_RULE_PATH_BENEATH,
			uintptr(unsafe.Pointer(&rule)), 0, 0, 0)
		if errno != 0 {
			return &os.PathError{Op: "landlock_add_rule", Path: path, Err: errno}
		}
		return nil
	}
	for _, list := range []struct {
		paths  []string
		access uint64
	}{{r.read, landlockRead}, {r.write, handled}} {
		for _, path := range list.paths {
			if err := add(path, list.access); err != nil {
				_ = rules.Close()
				return nil, err
			}
		}
	}
	return rules, nil
}

// landlock adds the steps that enforce a ruleset. They must follow no_new_privs, and
// they overwrite the descriptor spare.
//
// The process may read its own directory in /proc, which only it can name. Those of
// other processes would reveal their command lines.
func (s *script) landlock(fd, spare int) {
	s.sys("open /proc/self", unix.SYS_OPENAT, atCWD, s.str("/proc/self"), unix.O_PATH|unix.O_CLOEXEC, 0)
	s.sys("move /proc/self", unix.SYS_DUP3, nextDescriptor, uintptr(spare), 0)
	rule := s.words(landlockRead, uint64(spare)) // struct landlock_path_beneath_attr
	s.sys("allow /proc/self", unix.SYS_LANDLOCK_ADD_RULE, uintptr(fd), unix.LANDLOCK_RULE_PATH_BENEATH, rule, 0)
	s.sys("enforce landlock", unix.SYS_LANDLOCK_RESTRICT_SELF, uintptr(fd), 0)
}
