// Package initproc is the protocol between a runtime and the process that the sandbox has
// prepared for it as process 1 of a nested PID namespace. That process is the runtime's child.
// It has no Go runtime, so a request holds the raw arguments of the system calls that it makes.
package initproc

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
)

const (
	// Variable is set in the environment of a runtime that has such a process.
	Variable = "COVEY_INIT"
	// Descriptor is the runtime's end of a stream socket to the process, and SpawnerDescriptor of one to the [Spawner].
	Descriptor, SpawnerDescriptor = 4, 5
	// Pid is the process's id as the runtime sees it.
	Pid = 3

	// A request has one byte that wakes the process, then ArgsSize bytes each for setgroups, setgid,
	// setuid, chdir and execve, then up to DataSize bytes that the process stores at DataAddress.
	ArgsSize, DataSize, DataAddress = 3 * 8, 2 << 20, 0x10200000
	// ReportSize is the size of a reply: the failed step and its result, or a new pid and zero.
	ReportSize = 16
)

// Program describes what the process becomes.
type Program struct {
	Path, Dir string
	Args, Env []string
	UID, GID  int
	Groups    []int
}

// Start sends the request, and waits until the process has executed the program. If a system
// call fails there, the process exits and Start returns the call's [syscall.Errno].
func (p *Program) Start(conn *net.UnixConn) error {
	request, err := p.encode()
	if err != nil {
		return err
	}
	_, err = conn.Write(request)
	err = errors.Join(err, conn.CloseWrite())
	var report [ReportSize]byte
	if n, failed := io.ReadFull(conn, report[:]); n == len(report) {
		return syscall.Errno(-int64(binary.LittleEndian.Uint64(report[8:])))
	} else if errors.Is(failed, os.ErrDeadlineExceeded) {
		return failed
	}
	return err
}

func (p *Program) encode() ([]byte, error) {
	if strings.Contains(strings.Join(slices.Concat(p.Args, p.Env), ""), "\x00") {
		return nil, syscall.EINVAL
	}
	var data []byte
	put := func(b []byte) uint64 {
		at := DataAddress + uint64(len(data))
		data = append(append(data, b...), make([]byte, 8-len(b)%8)...) // aligns, and ends a string
		return at
	}
	list := func(texts []string) uint64 {
		var table []byte
		for _, text := range texts {
			table = binary.LittleEndian.AppendUint64(table, put([]byte(text)))
		}
		return put(table) // the padding is its null pointer
	}
	var groups []byte
	for _, gid := range p.Groups {
		groups = binary.LittleEndian.AppendUint32(groups, uint32(gid))
	}
	calls := [][3]uint64{
		{uint64(len(p.Groups)), put(groups)},
		{uint64(p.GID)},
		{uint64(p.UID)},
		{put([]byte(p.Dir))},
		{put([]byte(p.Path)), list(p.Args), list(p.Env)},
	}
	if len(data) >= DataSize {
		return nil, syscall.E2BIG
	}
	request, err := binary.Append([]byte{0}, binary.LittleEndian, calls)
	return append(request, data...), err
}
