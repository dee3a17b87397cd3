//go:build !linux || !(amd64 || arm64)

package sandbox

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"runtime"
	"time"

	"github.com/covey-dev/covey/executor/network"
)

// The sandbox requires Linux on amd64 or arm64. These stubs let the CLI build on other
// platforms. New always fails, so the rest is unreachable.

// Sandbox starts instances.
type Sandbox struct{}

// New returns ErrUnsupported.
func New(Config) (*Sandbox, error) {
	return nil, errors.Join(ErrUnsupported, errors.New(runtime.GOOS+"/"+runtime.GOARCH))
}

// Level returns LevelNone.
func (*Sandbox) Level() Level { return LevelNone }

// Describe returns the zero Description.
func (*Sandbox) Describe() Description { return Description{} }

// Start returns ErrUnsupported.
func (*Sandbox) Start(context.Context, Spec) (*Process, error) { return nil, ErrUnsupported }

// StageSecrets returns ErrUnsupported.
func (*Sandbox) StageSecrets(map[string][]byte) (Mount, func(), error) {
	return Mount{}, nil, ErrUnsupported
}

// TempDir returns "".
func (*Sandbox) TempDir() string { return "" }

// CodeDir returns dataDir.
func (*Sandbox) CodeDir(dataDir string) string { return dataDir }

// CanUseBase returns false.
func (*Sandbox) CanUseBase() bool { return false }

// CanMount returns false.
func (*Sandbox) CanMount() bool { return false }

// Close does nothing.
func (*Sandbox) Close() error { return nil }

// Process is a running instance.
type Process struct{}

// Pid returns 0.
func (*Process) Pid() int { return 0 }

// Dir returns "".
func (*Process) Dir() string { return "" }

// Done returns nil.
func (*Process) Done() <-chan struct{} { return nil }

// State returns the zero State.
func (*Process) State() State { return State{} }

// Kill does nothing.
func (*Process) Kill() {}

// Kills returns 0.
func (*Process) Kills() int { return 0 }

// Memory returns ErrUnsupported.
func (*Process) Memory() (int64, error) { return 0, ErrUnsupported }

// Peak returns 0.
func (*Process) Peak() int64 { return 0 }

// CPUTime returns 0.
func (*Process) CPUTime() time.Duration { return 0 }

// Mount returns ErrUnsupported.
func (*Process) Mount(...Mount) error { return ErrUnsupported }

// MountOutput returns ErrUnsupported.
func (*Process) MountOutput(string, int64, int64) (*os.Root, error) { return nil, ErrUnsupported }

// PrepareWritable does nothing.
func (*Process) PrepareWritable() {}

// EnterImage returns ErrUnsupported.
func (*Process) EnterImage(*Image, ...Mount) error { return ErrUnsupported }

// Limit returns ErrUnsupported.
func (*Process) Limit(int64) error { return ErrUnsupported }

// CheckExecutable returns ErrUnsupported.
func CheckExecutable(string) error { return ErrUnsupported }

// Unseen returns nil.
func (*Sandbox) Unseen() []string { return nil }

// NetworkProblem returns "".
func (*Sandbox) NetworkProblem() string { return "" }

// Network returns nil.
func (*Process) Network() *network.Link { return nil }

// LimitTotal returns ErrUnsupported.
func (*Sandbox) LimitTotal(int64) error { return ErrUnsupported }

// TotalMemory returns 0.
func (*Sandbox) TotalMemory() int64 { return 0 }

// Shortage returns nil.
func (*Sandbox) Shortage(int) error { return nil }

// Usage returns the zero Usage.
func (*Process) Usage() Usage { return Usage{} }

// Waiting returns false.
func (*Process) Waiting() bool { return false }

// Written finds nothing.
func (*Process) Written(WrittenQuery) Written { return Written{} }

// Expect does nothing.
func (*Process) Expect(int64) {}

// DivideWeight does nothing.
func (*Process) DivideWeight(int) {}

// ShowsMemoryLimit returns false.
func (*Sandbox) ShowsMemoryLimit() bool { return false }

// GiveSecrets returns ErrUnsupported.
func (*Process) GiveSecrets([]Mount, int, int) error { return ErrUnsupported }

// Open returns ErrUnsupported.
func (*Process) Open(string) (*os.File, error) { return nil, ErrUnsupported }

// Threaded returns false.
func (*Process) Threaded(string) bool { return false }

// FileMemory returns 0.
func (*Process) FileMemory() int64 { return 0 }

// Runnable returns 0.
func (*Process) Runnable() int { return 0 }

// RecentMemory returns 0.
func (*Process) RecentMemory() int64 { return 0 }

// Listeners returns none.
func (*Process) Listeners() []netip.AddrPort { return nil }

// Unread returns 0.
func (*Process) Unread(_, _ netip.AddrPort) int { return 0 }

// Waited returns 0.
func (*Process) Waited() (total, longest time.Duration) { return 0, 0 }

// AvailableCPU returns false.
func (*Sandbox) AvailableCPU() (time.Duration, bool) { return 0, false }

// CreateInput returns ErrUnsupported.
func (*Sandbox) CreateInput() (*os.File, error) { return nil, ErrUnsupported }

// LinkInput returns ErrUnsupported.
func (*Process) LinkInput(_, _ string) (string, func(), error) { return "", nil, ErrUnsupported }

// HasChildren reports false.
func (*Process) HasChildren() bool { return false }
