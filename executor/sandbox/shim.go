//go:build linux && (amd64 || arm64)

package sandbox

import (
	"bytes"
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
	const headers = 64 + 3*56
	machine := map[string]uint16{"amd64": 62, "arm64": 183}[runtime.GOARCH]

	var f elfWriter
	f.bytes([]byte("\x7fELF\x02\x01\x01"))
	f.bytes(make([]byte, 9))
	f.u16(2, machine) // ET_EXEC
	f.u32(1)
	f.u64(shimBase+headers, 64, 0) // entry, program headers, no sections
	f.u32(0)
	f.u16(64, 56, 3, 0, 0, 0)
	size := uint64(headers + n)
	f.program(1, 5, shimBase, size, size)      // text: read, execute
	f.program(1, 6, scriptBase, 0, scriptSize) // script: read, write, zeroed
	f.program(0x6474e551, 6, 0, 0, 0)          // GNU_STACK: not executable
	f.bytes(text[:n])
	return f.buf, nil
}

// elfWriter appends fields in little-endian order, which both architectures use.
type elfWriter struct{ buf []byte }

func (w *elfWriter) bytes(b []byte) { w.buf = append(w.buf, b...) }

func (w *elfWriter) u16(vs ...uint16) {
	for _, v := range vs {
		w.buf = binary.LittleEndian.AppendUint16(w.buf, v)
	}
}

func (w *elfWriter) u32(v uint32) { w.buf = binary.LittleEndian.AppendUint32(w.buf, v) }

func (w *elfWriter) u64(vs ...uint64) {
	for _, v := range vs {
		w.buf = binary.LittleEndian.AppendUint64(w.buf, v)
	}
}

// program appends a program header for a segment at file offset 0.
func (w *elfWriter) program(kind, flags uint32, addr, fileSize, memSize uint64) {
	w.u32(kind)
	w.u32(flags)
	w.u64(0, addr, addr, fileSize, memSize, pageAlign)
}
