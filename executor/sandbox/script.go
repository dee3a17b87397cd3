//go:build linux && (amd64 || arm64)

package sandbox

import (
	"encoding/binary"
	"fmt"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Layout of a script in the shim's memory, which must match the assembly: a header (the
// report descriptor and space for one report), then the steps, then the data.
const (
	scriptBase   = 0x10000000
	scriptSize   = 4 << 20
	scriptHeader = 64
	stepSize     = 80
	stepsMax     = 768
	dataOffset   = scriptHeader + stepsMax*stepSize
	// execScriptBase is where a parked shim loads its second script. See park.go.
	execScriptBase = scriptBase + scriptSize/2
)

// step is one system call. The shim runs the steps in order. If a required step fails,
// it reports the error and exits.
type step struct {
	name     string // for SetupError
	nr       uintptr
	args     [6]uintptr
	want     uintptr // jump to target, if set, when the result equals want
	target   label
	jump     uintptr // like target, but an address in another script
	optional bool    // ignore errors
}

// label is the index of a step plus one, so that the zero value means none.
type label int

// script is a list of system calls and the memory that their arguments point to. It is
// either encoded for the shim or, if created by newLocalScript, run on the calling
// thread.
type script struct {
	steps  []step
	data   []byte
	base   uintptr // address of data[0] where the script runs
	origin uintptr // address of the whole script in the shim's memory
}

func newScript() *script { return newScriptAt(scriptBase) }

// newScriptAt returns a script to be loaded at origin in the shim's memory.
func newScriptAt(origin uintptr) *script {
	return &script{
		origin: origin, base: origin + dataOffset, data: make([]byte, 0, 8<<10), steps: make([]step, 0, 96),
	}
}

// newLocalScript returns a script for run. Steps point into its data, so the data is
// preallocated and run checks that it has not moved.
func newLocalScript() *script {
	data := make([]byte, 0, 1<<16)
	return &script{data: data, base: uintptr(unsafe.Pointer(unsafe.SliceData(data)))}
}

// sys appends a step and returns it. The pointer is valid only until the next append.
func (s *script) sys(name string, nr uintptr, args ...uintptr) *step {
	st := step{name: name, nr: nr}
	copy(st.args[:], args)
	s.steps = append(s.steps, st)
	return &s.steps[len(s.steps)-1]
}

// writeFile adds the steps that write a file. They create it if mode is not 0.
func (s *script) writeFile(path string, mode uintptr, content string) {
	flags := uintptr(unix.O_WRONLY | unix.O_CLOEXEC)
	if mode != 0 {
		flags |= unix.O_CREAT
	}
	s.sys("open "+path, unix.SYS_OPENAT, atCWD, s.str(path), flags, mode)
	s.sys("write "+path, unix.SYS_WRITE, nextDescriptor, s.str(content), uintptr(len(content)))
	s.sys("close "+path, unix.SYS_CLOSE, nextDescriptor)
}

// next returns the label of the step that will be appended next.
func (s *script) next() label { return label(len(s.steps) + 1) }

// put places b in the script's memory, aligned for any C type, and returns its
// address there.
func (s *script) put(b []byte) uintptr {
	for len(s.data)%8 != 0 {
		s.data = append(s.data, 0)
	}
	at := s.base + uintptr(len(s.data))
	s.data = append(s.data, b...)
	return at
}

// str stores a C string.
func (s *script) str(v string) uintptr {
	b := make([]byte, len(v)+1)
	copy(b, v)
	return s.put(b)
}

// strs stores a null-terminated array of C strings, as execve expects.
func (s *script) strs(vs []string) uintptr {
	table := make([]byte, 0, 8*len(vs)+8)
	for _, v := range vs {
		table = binary.LittleEndian.AppendUint64(table, uint64(s.str(v)))
	}
	return s.put(binary.LittleEndian.AppendUint64(table, 0))
}

// words stores 64-bit values, which is enough for most kernel structs used here.
func (s *script) words(vs ...uint64) uintptr {
	var b []byte
	for _, v := range vs {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return s.put(b)
}

// encode serializes the script. The shim writes failures to its descriptor report.
func (s *script) encode(report int) ([]byte, error) {
	if len(s.steps) > stepsMax || dataOffset+len(s.data) > scriptSize/2 {
		return nil, fmt.Errorf("arguments, environment and paths are too long: %w", unix.E2BIG)
	}
	out := make([]byte, dataOffset, dataOffset+len(s.data))
	binary.LittleEndian.PutUint64(out, uint64(report))
	for i, st := range s.steps {
		at := out[scriptHeader+i*stepSize:]
		word := func(n int, v uintptr) { binary.LittleEndian.PutUint64(at[8*n:], uint64(v)) }
		word(0, st.nr)
		for k, a := range st.args {
			word(1+k, a)
		}
		word(7, st.want)
		if st.target != 0 {
			word(8, s.at(st.target))
		}
		if st.jump != 0 {
			word(8, st.jump)
		}
		if st.optional {
			word(9, 1)
		}
	}
	return append(out, s.data...), nil
}

// at returns the address of a step in the shim's memory.
func (s *script) at(l label) uintptr { return s.origin + scriptHeader + uintptr(l-1)*stepSize }

// failure converts the shim's failure report to an error.
func (s *script) failure(report []byte) error {
	at := binary.LittleEndian.Uint64(report)
	errno := unix.Errno(-int64(binary.LittleEndian.Uint64(report[8:])))
	i := (int(at) - int(s.at(1))) / stepSize
	if i < 0 || i >= len(s.steps) {
		return fmt.Errorf("the shim reported an unknown step: %w", errno)
	}
	return &SetupError{Step: s.steps[i].name, Errno: errno}
}

// run executes a local script on the calling thread. It does not support jumps, and
// nextDescriptor stands for the file that it opened last.
func (s *script) run() error {
	if uintptr(unsafe.Pointer(unsafe.SliceData(s.data))) != s.base {
		return fmt.Errorf("paths of the root file system are too long: %w", unix.E2BIG)
	}
	// The steps hold plain addresses, which do not keep the collector from freeing the data.
	defer runtime.KeepAlive(s)
	var opened uintptr
	for _, st := range s.steps {
		a := st.args
		if a[0] == nextDescriptor {
			a[0] = opened
		}
		result, _, errno := unix.Syscall6(st.nr, a[0], a[1], a[2], a[3], a[4], a[5])
		if errno != 0 && !st.optional {
			if st.nr == unix.SYS_WRITE && st.args[0] == nextDescriptor {
				_ = unix.Close(int(opened))
			}
			return &SetupError{Step: st.name, Errno: errno}
		}
		if st.nr == unix.SYS_OPENAT {
			opened = result
		}
	}
	return nil
}
