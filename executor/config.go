package executor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/executor/runtimes"
	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/plugins"
)

// fallbackMemory is used when the machine's memory cannot be determined.
const fallbackMemory = 1 << 30

// Config configures an Executor. Start from DefaultConfig.
type Config struct {
	// DataDir is the node's data directory; logs go to DataDir/logs. Required,
	// absolute.
	DataDir string
	// Node is this node's id, which is passed to functions. Required.
	Node string

	// Sandbox starts the processes. Required.
	Sandbox *sandbox.Sandbox
	// Code verifies and opens the artifact with the given digest: a binary for "go", an
	// archive for other runtimes. The executor closes the file. Required.
	Code func(ctx context.Context, digest string) (*os.File, error)
	// Runtimes lists the available runtimes other than "go". See [runtimes.Detect].
	Runtimes []runtimes.Runtime
	// Host serves host calls from functions. If nil, they are all refused.
	Host func(ctx context.Context, caller Key, call *plugins.HostCall) (*plugins.HostReply, error)
	// Scale decides whether the queued calls justify another instance. It is called
	// often, so it must be fast, and it must not call the executor. It is bypassed for
	// the first instance and when the queue is full. If nil, the executor always scales
	// up.
	Scale func(capacity.ScaleInput) bool
	// Share returns this node's current share of a function's reserved concurrency, or
	// an error wrapping plugins.ErrNotStarted if no call may start. It applies to
	// functions with Spec.Reserved. It runs under a lock, so it must be fast and must
	// not call the executor. If nil, such functions cannot run.
	Share func(app, function string) (int, error)
	// OnWarm is called when a version gains its first ready instance or loses its last.
	// Calls are made in order, from Run's goroutine. Optional.
	OnWarm func(key Key, warm bool)
	// Meter receives the usage of every call that reached an instance. It runs on the
	// call's goroutine and must not block. Optional.
	Meter func(plugins.Usage)

	// Memory bounds the sum of all instances' memory limits, in bytes. The default is
	// 80% of the machine's memory. Too low a value evicts instances early and refuses
	// calls; too high a value risks the OOM killer.
	Memory int64
	// Starts is the base limit on concurrent instance starts. The default is the number
	// of CPUs, and at least 2. If CPU pressure can be measured, the limit adapts
	// between half and eight times this value. Too many starts slow each other down;
	// too few delay a burst of cold calls.
	Starts int
	// StartTimeout applies to versions that do not set their own. The default is 10s.
	StartTimeout time.Duration
	// MaxBody limits an event or buffered response, in bytes. The default is 6 MiB.
	MaxBody int
	// LogBytes limits each function's log on disk. The default is 8 MiB. A low value
	// may not hold even one busy minute of output.
	LogBytes int64

	Logger     zerolog.Logger
	Registerer prometheus.Registerer
	Clock      clock.Clock
}

// DefaultConfig returns the defaults. The caller must set DataDir, Node, Sandbox and
// Code.
func DefaultConfig() Config {
	return Config{
		Memory:       machineMemory() / 5 * 4,
		Starts:       max(2, runtime.GOMAXPROCS(0)),
		StartTimeout: 10 * time.Second,
		MaxBody:      6 << 20,
		LogBytes:     8 << 20,
		Logger:       zerolog.Nop(),
		Registerer:   prometheus.NewRegistry(),
		Clock:        clock.System{},
	}
}

// Validate returns all configuration errors, joined.
func (c *Config) Validate() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	if !filepath.IsAbs(c.DataDir) {
		bad("DataDir %q is not an absolute path", c.DataDir)
	}
	if c.Node == "" {
		bad("Node is empty")
	}
	if c.Sandbox == nil {
		bad("Sandbox is nil")
	}
	if c.Code == nil {
		bad("Code is nil")
	}
	if c.Memory <= 0 || c.Starts <= 0 || c.StartTimeout <= 0 || c.MaxBody <= 0 {
		bad("Memory, Starts, StartTimeout and MaxBody must be above 0")
	}
	if c.LogBytes < minLogBytes {
		bad("LogBytes is %d, want at least %d", c.LogBytes, int64(minLogBytes))
	}
	if c.Registerer == nil || c.Clock == nil {
		bad("Registerer and Clock must be set")
	}
	return errors.Join(errs...)
}
