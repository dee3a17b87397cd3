//go:build linux && (amd64 || arm64)

package sandbox

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"fmt"
	"runtime"
	"unsafe"
)

// The shim runs between the launcher and a function's code. It is a few hundred bytes
// of assembly that read a script (script.go) and make its system calls in order. It
// exists for two reasons:
//
//   - Go code cannot run between clone and exec, and syscall.ForkExec does not support
//     mounts, rlimits before the uid change, or seccomp. A script keeps the policy in
//     Go, as testable data, and leaves none in the assembly.
//   - A pid namespace needs an init process to reap orphans. If the function were pid
//     1, signals such as SIGTERM and SIGABRT would be ignored and zombies would
//     accumulate. A waiting shim costs two pages.
//
// The assembly is position-independent, so shimELF copies it from the daemon's text
// segment and adds an ELF header. That avoids a compiler, a checked-in binary and a
// second file to install.

// shim is never called: it is the text that shimELF copies.
//
//lint:ignore U1000 the assembly needs the declaration
func shim()

// shimAddr returns the address of shim's first instruction. (The Go value of
// an assembly function is the address of a wrapper.)
func shimAddr() unsafe.Pointer

// shimEnd follows the last instruction of shim.
const shimEnd = "CoveyEnd"

const (
	shimBase  = 0x400000 // where the text is mapped
	shimMax   = 1024     // upper bound on the text size
	pageAlign = 0x10000  // largest page size of the supported architectures
)

// shimELF returns the shim as a static executable.
func shimELF() ([]byte, error) {
	text := unsafe.Slice((*byte)(shimAddr()), shimMax)
	n := bytes.Index(text, []byte(shimEnd))
	if n < 0 {
		return nil, fmt.Errorf("%w: shim has no end mark", ErrUnsupported)
	}
	const headerSize, segmentSize = 64, 56
	const headers = headerSize + 3*segmentSize
	size := uint64(headers + n)
	segment := func(kind elf.ProgType, flags elf.ProgFlag, addr, fileSize, memSize uint64) elf.Prog64 {
		return elf.Prog64{Type: uint32(kind), Flags: uint32(flags), Vaddr: addr, Paddr: addr, Filesz: fileSize, Memsz: memSize, Align: pageAlign}
	}
	var start struct {
		Header   elf.Header64
		Segments [3]elf.Prog64
	}
	start.Header = elf.Header64{
		Ident:   [elf.EI_NIDENT]byte{0x7f, 'E', 'L', 'F', byte(elf.ELFCLASS64), byte(elf.ELFDATA2LSB), byte(elf.EV_CURRENT)},
		Machine: uint16(map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64}[runtime.GOARCH]),
		Type:    uint16(elf.ET_EXEC), Version: uint32(elf.EV_CURRENT), Entry: shimBase + headers,
		Ehsize: headerSize, Phoff: headerSize, Phentsize: segmentSize, Phnum: uint16(len(start.Segments)),
	}
	start.Segments = [...]elf.Prog64{
		segment(elf.PT_LOAD, elf.PF_R|elf.PF_X, shimBase, size, size),
		segment(elf.PT_LOAD, elf.PF_R|elf.PF_W, scriptBase, 0, scriptSize), // zeroed
		segment(elf.PT_GNU_STACK, elf.PF_R|elf.PF_W, 0, 0, 0),              // not executable
	}
	file, err := binary.Append(nil, binary.LittleEndian, start)
	return append(file, text[:n]...), err
}
