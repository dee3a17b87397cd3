//go:build linux && (amd64 || arm64)

package sandbox

import (
	"encoding/binary"
	"slices"
	"testing"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// filterCase is a system call and the expected verdict.
type filterCase struct {
	name       string
	arch, nr   uint32
	arg0, arg1 uint32
	want       uint32
}

// TestFilterProgram runs the filter in a BPF interpreter. That covers calls that a test
// cannot make, such as reboot or calls from other architectures.
func TestFilterProgram(t *testing.T) {
	t.Parallel()
	program := filterProgram()
	raw := make([]bpf.RawInstruction, len(program))
	for i, ins := range program {
		raw[i] = bpf.RawInstruction{Op: ins.Code, Jt: ins.Jt, Jf: ins.Jf, K: ins.K}
	}
	instructions, ok := bpf.Disassemble(raw)
	if !ok {
		t.Fatal("the program has an unknown instruction")
	}
	vm, err := bpf.NewVM(instructions)
	if err != nil {
		t.Fatal(err)
	}
	arch := program[1].K
	const i386, x32Bit = 0x40000003, 0x40000000
	allow := uint32(unix.SECCOMP_RET_ALLOW)
	refuse := func(errno unix.Errno) uint32 { return unix.SECCOMP_RET_ERRNO | uint32(errno) }
	cases := []filterCase{
		{"read", arch, unix.SYS_READ, 0, 0, allow},
		{"execve", arch, unix.SYS_EXECVE, 0, 0, allow},
		{"execveat", arch, unix.SYS_EXECVEAT, 0, 0, allow},
		{"futex", arch, unix.SYS_FUTEX, 0, 0, allow},
		{"fork", arch, unix.SYS_CLONE, uint32(unix.SIGCHLD), 0, allow},
		{"thread", arch, unix.SYS_CLONE, unix.CLONE_VM | unix.CLONE_THREAD | unix.CLONE_SIGHAND, 0, allow},
		{"terminal size", arch, unix.SYS_IOCTL, 1, unix.TIOCGWINSZ, allow},
		{"type into a terminal", arch, unix.SYS_IOCTL, 1, unix.TIOCSTI, refuse(unix.EPERM)},
		{"other architecture", i386, unix.SYS_READ, 0, 0, refuse(unix.ENOSYS)},
		{"x32", arch, unix.SYS_READ | x32Bit, 0, 0, refuse(unix.ENOSYS)},
		{"x32 mount", arch, unix.SYS_MOUNT | x32Bit, 0, 0, refuse(unix.ENOSYS)},
		{"number that does not exist yet", arch, 900, 0, 0, refuse(unix.ENOSYS)},
		{"Linux personality", arch, unix.SYS_PERSONALITY, 0, 0, allow},
		{"personality without ASLR", arch, unix.SYS_PERSONALITY, 0x40000, 0, refuse(unix.EPERM)},
		{"memory policy", arch, unix.SYS_MBIND, 0, 0, refuse(unix.EPERM)},
		{"io_uring", arch, unix.SYS_IO_URING_SETUP, 0, 0, refuse(unix.ENOSYS)},
		{"IPv6", arch, unix.SYS_SOCKET, unix.AF_INET6, 0, allow},
		{"Unix pair", arch, unix.SYS_SOCKETPAIR, unix.AF_UNIX, 0, allow},
		{"routing netlink", arch, unix.SYS_SOCKET, unix.AF_NETLINK, 0, allow},
		{"vsock", arch, unix.SYS_SOCKET, unix.AF_VSOCK, 0, refuse(unix.EAFNOSUPPORT)},
		{"kernel crypto", arch, unix.SYS_SOCKET, unix.AF_ALG, 0, refuse(unix.EAFNOSUPPORT)},
		{"TIPC pair", arch, unix.SYS_SOCKETPAIR, unix.AF_TIPC, 0, refuse(unix.EAFNOSUPPORT)},
	}
	for _, flag := range []uint32{
		unix.CLONE_NEWNS, unix.CLONE_NEWUTS, unix.CLONE_NEWIPC, unix.CLONE_NEWUSER, unix.CLONE_NEWPID,
		unix.CLONE_NEWNET, unix.CLONE_NEWCGROUP,
	} {
		cases = append(cases, filterCase{"clone with a namespace", arch, unix.SYS_CLONE, flag | uint32(unix.SIGCHLD), 0, refuse(unix.EPERM)})
	}
	for nr := range uint32(1024) {
		switch {
		case slices.Contains(refusedCalls, nr):
			cases = append(cases, filterCase{"refused call", arch, nr, 0, 0, refuse(unix.EPERM)})
		case slices.Contains(allowedCalls, nr):
			cases = append(cases, filterCase{"allowed call", arch, nr, 0, 0, allow})
		case !slices.Contains([]uint32{unix.SYS_CLONE, unix.SYS_IOCTL, unix.SYS_PERSONALITY, unix.SYS_SOCKET, unix.SYS_SOCKETPAIR}, nr):
			cases = append(cases, filterCase{"unlisted call", arch, nr, 0, 0, refuse(unix.ENOSYS)})
		}
	}
	for _, tc := range cases {
		// The interpreter loads words big-endian, whereas the kernel uses native order.
		// Only the values matter.
		data := make([]byte, 64)
		binary.BigEndian.PutUint32(data[dataNr:], tc.nr)
		binary.BigEndian.PutUint32(data[dataArch:], tc.arch)
		binary.BigEndian.PutUint32(data[dataArg0:], tc.arg0)
		binary.BigEndian.PutUint32(data[dataArg1:], tc.arg1)
		got, err := vm.Run(data)
		if err != nil || uint32(got) != tc.want {
			t.Errorf("%s (%d): %#x, %v, want %#x", tc.name, tc.nr, got, err, tc.want)
		}
	}
}
