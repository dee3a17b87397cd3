//go:build linux && (amd64 || arm64)

package sandbox

import (
	"encoding/binary"
	"runtime"
	"slices"

	"golang.org/x/sys/unix"
)

// The filter is an allow list (syscalls.go). Other calls fail with ENOSYS, as they would on an
// older kernel, so that libraries fall back. That includes clone3, whose flags a filter cannot
// inspect, and io_uring, which bypasses it. The kernel caches the result per call number, so
// calls that are always allowed cost nothing.

// refusedCalls fail with EPERM instead, which programs expect of calls that need privileges.
var refusedCalls = []uint32{
	unix.SYS_MOUNT, unix.SYS_UMOUNT2, unix.SYS_PIVOT_ROOT, unix.SYS_CHROOT, unix.SYS_MOVE_MOUNT,
	unix.SYS_OPEN_TREE, unix.SYS_FSOPEN, unix.SYS_FSCONFIG, unix.SYS_FSMOUNT, unix.SYS_FSPICK,
	unix.SYS_MOUNT_SETATTR, unix.SYS_UNSHARE, unix.SYS_SETNS, unix.SYS_SETHOSTNAME, unix.SYS_SETDOMAINNAME,
	unix.SYS_PTRACE, unix.SYS_PROCESS_VM_READV, unix.SYS_PROCESS_VM_WRITEV, unix.SYS_PROCESS_MADVISE,
	unix.SYS_KCMP, unix.SYS_PIDFD_GETFD, unix.SYS_OPEN_BY_HANDLE_AT,
	unix.SYS_KEXEC_LOAD, unix.SYS_KEXEC_FILE_LOAD, unix.SYS_INIT_MODULE, unix.SYS_FINIT_MODULE,
	unix.SYS_DELETE_MODULE, unix.SYS_BPF, unix.SYS_PERF_EVENT_OPEN, unix.SYS_USERFAULTFD,
	unix.SYS_ADD_KEY, unix.SYS_REQUEST_KEY, unix.SYS_KEYCTL, unix.SYS_REBOOT, unix.SYS_SWAPON,
	unix.SYS_SWAPOFF, unix.SYS_ACCT, unix.SYS_QUOTACTL, unix.SYS_SYSLOG, unix.SYS_SETTIMEOFDAY,
	unix.SYS_CLOCK_SETTIME, unix.SYS_ADJTIMEX, unix.SYS_CLOCK_ADJTIME, unix.SYS_LOOKUP_DCOOKIE,
	unix.SYS_MIGRATE_PAGES, unix.SYS_MOVE_PAGES, unix.SYS_VHANGUP, unix.SYS_FANOTIFY_INIT,
	unix.SYS_OPEN_TREE_ATTR, unix.SYS_QUOTACTL_FD, unix.SYS_STATMOUNT, unix.SYS_LISTMOUNT, unix.SYS_LSM_SET_SELF_ATTR,
	unix.SYS_MBIND, unix.SYS_GET_MEMPOLICY, unix.SYS_SET_MEMPOLICY, unix.SYS_SET_MEMPOLICY_HOME_NODE,
}

// personalities are the arguments of personality that Docker allows: Linux, 32-bit Linux, both
// with an old version number, and the query. Others turn off ASLR or make data executable.
var personalities = []uint32{0, 8, 0x20000, 0x20008, 0xffffffff}

// namespaceFlags are the clone flags that create a namespace.
const namespaceFlags = unix.CLONE_NEWNS | unix.CLONE_NEWUTS | unix.CLONE_NEWIPC | unix.CLONE_NEWUSER |
	unix.CLONE_NEWPID | unix.CLONE_NEWNET | unix.CLONE_NEWCGROUP

// Offsets in struct seccomp_data.
const (
	dataNr   = 0
	dataArch = 4
	dataArg0 = 16
	dataArg1 = 24
	dataArg2 = 32
)

// filterProgram returns the classic BPF program. Each rule is a comparison followed by
// its own return, which avoids computing jump offsets. The pretended calls return 0.
func filterProgram(pretended ...uint32) []unix.SockFilter {
	arch := map[string]uint32{"amd64": unix.AUDIT_ARCH_X86_64, "arm64": unix.AUDIT_ARCH_AARCH64}[runtime.GOARCH]
	load := func(offset uint32) unix.SockFilter {
		return unix.SockFilter{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: offset}
	}
	ret := func(errno unix.Errno) unix.SockFilter {
		return unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(errno)}
	}
	// unless skips the next instruction when the test does not hold.
	unless := func(test uint16, k uint32) unix.SockFilter {
		return unix.SockFilter{Code: unix.BPF_JMP | test | unix.BPF_K, K: k, Jf: 1}
	}
	// only skips the next n instructions unless the loaded value is k.
	only := func(k uint32, n uint8) unix.SockFilter {
		return unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: k, Jf: n}
	}
	allow := unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW}
	program := []unix.SockFilter{
		load(dataArch),
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: arch, Jt: 1},
		ret(unix.ENOSYS),
		load(dataNr),
	}
	for _, nr := range pretended {
		program = append(program, unless(unix.BPF_JEQ, nr), ret(0))
	}
	// Each run of consecutive numbers takes one test, which keeps the program quick to load.
	for calls := slices.Sorted(slices.Values(allowedCalls)); len(calls) > 0; {
		n := 1
		for n < len(calls) && calls[n] == calls[n-1]+1 {
			n++
		}
		above := unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JGT | unix.BPF_K, K: calls[n-1], Jt: 2}
		program = append(program, above, unless(unix.BPF_JGE, calls[0]), allow)
		calls = calls[n:]
	}
	for _, nr := range refusedCalls {
		program = append(program, unless(unix.BPF_JEQ, nr), ret(unix.EPERM))
	}
	program = append(program, only(unix.SYS_PERSONALITY, uint8(2*len(personalities)+2)), load(dataArg0))
	for _, persona := range personalities {
		program = append(program, only(persona, 1), allow)
	}
	program = append(program, ret(unix.EPERM))
	// Other socket families escape the network namespace (vsock) or expose rarely used
	// kernel code. Libraries need NETLINK_ROUTE to list interfaces.
	families := []unix.SockFilter{
		load(dataArg0), only(unix.AF_UNIX, 1), allow, only(unix.AF_INET, 1), allow, only(unix.AF_INET6, 1), allow,
		only(unix.AF_NETLINK, 3), load(dataArg2), only(unix.NETLINK_ROUTE, 1), allow,
		ret(unix.EAFNOSUPPORT),
	}
	for _, nr := range []uint32{unix.SYS_SOCKET, unix.SYS_SOCKETPAIR} {
		program = append(append(program, only(nr, uint8(len(families)))), families...)
	}
	return append(program,
		// Block clone with a namespace flag (the first argument on both architectures)
		// and ioctl TIOCSTI, which injects input into a terminal.
		only(unix.SYS_CLONE, 4),
		load(dataArg0), unless(unix.BPF_JSET, namespaceFlags), ret(unix.EPERM), allow,
		only(unix.SYS_IOCTL, 4),
		load(dataArg1), unless(unix.BPF_JEQ, unix.TIOCSTI), ret(unix.EPERM), allow,
		ret(unix.ENOSYS), // includes the x32 ABI
	)
}

// filter adds the step that loads the program. The caller has set no_new_privs.
func (s *script) filter(program []unix.SockFilter) {
	var b []byte
	for _, ins := range program {
		b = binary.LittleEndian.AppendUint16(b, ins.Code)
		b = append(b, ins.Jt, ins.Jf)
		b = binary.LittleEndian.AppendUint32(b, ins.K)
	}
	prog := s.words(uint64(len(program)), uint64(s.put(b))) // struct sock_fprog, little-endian
	s.sys("load system call filter", unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, prog)
}
