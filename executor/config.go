package executor

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor/logs"
	"github.com/covey-dev/covey/executor/runtimes"
	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/executor/sibling"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/netpolicy"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/runtime/stdio"
)

// Config configures an Executor. Start from DefaultConfig.
type Config struct {
	// DataDir is the node's data directory; logs go to DataDir/logs. Required,
	// absolute.
	DataDir string
	// CacheDir is that of [runtimes.Config]. Optional.
	CacheDir string
	// Node is this node's id, which is passed to functions. Required.
	Node string

	// Sandbox starts the processes. Required.
	Sandbox *sandbox.Sandbox
	// Code verifies and opens the artifact with the given digest: a binary for "go", an
	// archive for other runtimes. The executor closes the file. Required.
	Code func(ctx context.Context, digest string) (*os.File, error)
	// Input fetches the payloads that calls pass by reference. If nil, such calls are refused.
	Input InputFunc
	// Runtimes lists the available runtimes other than "go". See [runtimes.Detect].
	Runtimes []runtimes.Runtime
	// Authorities and JavaTrust are those of [runtimes.Config].
	Authorities []byte
	JavaTrust   func(bundle []byte) []byte
	// Host serves host calls from functions. If nil, they are all refused.
	Host func(ctx context.Context, caller Guest, call *plugins.HostCall) (*plugins.HostReply, error)
	// Unseal returns what an instance starts with. It may block. Optional.
	Unseal func(context.Context, *Spec) (Secrets, error)
	// Attach is called before each instance starts. Optional.
	Attach func(Guest) Attachment
	// Siblings connects the instances of a web app with each other. Optional.
	Siblings *sibling.Exchange
	// Scratch reserves an app's quota for a scratch disk, or refuses the instance. Optional.
	Scratch func(app string, bytes uint64) (release func(), err error)
	// Share returns this node's current share of a function's concurrency limit, or
	// an error wrapping plugins.ErrNotStarted if no call may start. It applies to
	// functions with Spec.Capped. It runs under a lock, so it must be fast and must
	// not call the executor. If nil, such functions cannot run.
	Share func(app, function string) (int, error)
	// OnWarm is called when a version gains its first ready instance or loses its last.
	// Calls are made in order, from Run's goroutine. Optional.
	OnWarm func(key Key, warm bool)
	// MeterCPU receives the CPU time of web apps and gRPC plugins, which Meter leaves out. It must not block. Optional.
	MeterCPU func(key Key, used time.Duration)
	// Meter receives the usage of every call that reached an instance. It runs on the
	// call's goroutine and must not block. Optional.
	Meter func(plugins.Usage)
	// Created tells apart the functions that have had one name. It returns when the key's function
	// was created, or 0 if it does not exist or the version belongs to an earlier one. Version 0
	// matches any. It must not block. If it is nil, all functions exist.
	Created func(Key) int64
	// IsLive reports whether a version with Spec.SingleVersion is its function's live one. It runs under a lock, so it must be
	// fast and must not call the executor. If it is nil, all are.
	IsLive func(Key) bool
	// OnLog receives each line that an instance adds to its log, with the traceparent of the
	// line's call, if any. It must not block. Optional.
	OnLog func(source logs.Source, line logs.Line, trace string)
	// NewLogFilter is [logs.Config.NewFilter]. Optional.
	NewLogFilter func() logs.Filter
	// Advise returns a line to append to the text of a function's error or failed start, or "". It must be fast. Optional.
	Advise func(text string) string

	// Memory bounds what all instances use together, in bytes. The default is 80% of the machine's
	// memory or of the daemon's cgroup limit. Too low a value evicts instances early and refuses
	// calls; too high a value leaves the daemon too little.
	Memory int64
	// MachineFull reports whether other programs have left the machine so little memory that kept instances
	// should stop. It must be fast. Optional.
	MachineFull func() bool
	// Overcommit admits instances by the memory that their version was seen to use, instead of
	// by their limit. It is the default, but has no effect unless the kernel enforces limits.
	Overcommit bool
	// CPUs is how many the node may use. The default respects the daemon's cgroup quota. Too high a
	// value starts instances that only slow each other down; too low a value leaves CPUs idle.
	CPUs int
	// StartTimeout applies to versions that do not set their own. The default is 10s.
	StartTimeout time.Duration
	// MaxBody limits an event or buffered response, in bytes. The default is 6 MiB.
	MaxBody int
	// Budget bounds the memory of host calls and incoming results. Nil means unlimited.
	Budget *budget.Budget
	// LogBytes limits the logs of all functions on disk. 0 means a twentieth of the disk, up to 1 GiB.
	LogBytes int64
	// NoHealthChecks keeps an instance that does not respond, because a debugger may have paused it.
	NoHealthChecks bool

	Logger     zerolog.Logger
	Registerer prometheus.Registerer
	Clock      clock.Clock
}

// DefaultConfig returns the defaults. The caller must set DataDir, Node, Sandbox and
// Code.
func DefaultConfig() Config {
	return Config{
		Memory:       budget.Memory(os.DirFS("/")) / 5 * 4,
		Overcommit:   true,
		CPUs:         budget.CPUs(os.DirFS("/"), runtime.NumCPU()),
		StartTimeout: 10 * time.Second,
		MaxBody:      6 << 20,
		Logger:       zerolog.Nop(),
		Registerer:   prometheus.NewRegistry(),
		Clock:        clock.System{},
	}
}

// Validate returns all configuration errors, joined.
func (c *Config) Validate() error {
	var errs errdefs.Problems
	errs.Check(filepath.IsAbs(c.DataDir), "DataDir %q is not an absolute path", c.DataDir)
	errs.Check(c.Node != "", "Node is empty")
	errs.Check(c.Sandbox != nil, "Sandbox is nil")
	errs.Check(c.Code != nil, "Code is nil")
	errs.Check(c.Memory > 0 && c.CPUs > 0, "Memory and CPUs must be above 0")
	errs.Check(c.StartTimeout > 0 && c.MaxBody > 0, "StartTimeout and MaxBody must be above 0")
	errs.Check(c.LogBytes == 0 || c.LogBytes >= logs.MinBytes, "LogBytes is %d, want at least %d", c.LogBytes, int64(logs.MinBytes))
	errs.Check(c.Registerer != nil && c.Clock != nil, "Registerer and Clock must be set")
	return errs.Err()
}

// Key identifies a version of a function.
type Key struct {
	App, Function string
	Version       uint64
	// Jobs selects the instances for those of the version's tasks that are jobs.
	Jobs bool
}

// String returns the key as "app/function:version".
func (k Key) String() string {
	return k.App + "/" + k.Function + ":" + strconv.FormatUint(k.Version, 10)
}

// Spec describes how to run a version on this node. Queue, Max, Min and Warm are this node's
// shares and may differ between calls, as may Estimate, Network, Base, SharedLayer and Revision; the other fields are fixed for a
// version. A Spec must not be modified after it is passed to the executor.
type Spec struct {
	Key

	// Runtime is "go" or the name of one of Config.Runtimes.
	Runtime string
	// Handler is the version's handler or its command. The runtime knows which.
	Handler string
	// Entrypoint, if set, replaces the ENTRYPOINT and CMD of an image.
	Entrypoint string
	// Digest identifies the code for Config.Code.
	Digest string
	// Image is true if Digest identifies the configuration of a container image, whose
	// layers are Parts, lowest first. Otherwise Parts are the further archives of a package.
	Image bool
	Parts []string
	// Base is the managed runtime, if there is one. The executor gracefully replaces instances that have another.
	Base runtimes.Base
	// SharedLayer identifies the archive of the cluster's packages that new instances get. It may be empty.
	SharedLayer string

	// Memory is each instance's limit in bytes.
	Memory int64
	// Scratch is the size of each instance's disk for temporary files, or 0 for none.
	Scratch int64
	// Timeout bounds one call from its start in an instance to its last byte. The call of a task brings its own, which is no longer.
	Timeout time.Duration
	// Extension is how much [Executor.Renew] may add to that.
	Extension time.Duration
	// IdleTTL is how long an idle instance is kept. 0 leaves that to [keepalive.TTL].
	IdleTTL time.Duration
	// StartTimeout bounds the idle time from exec to READY, including the function's
	// initialisation; 0 means Config.StartTimeout. See LongestStart.
	StartTimeout time.Duration
	// StopTimeout is how long a stopping instance may take to exit; 0 means one second.
	StopTimeout time.Duration

	// Stdio applies to the runtimes exec and wasm.
	Stdio stdio.Options
	// StrictResults makes the Node.js runtime refuse a result that JSON would silently empty.
	StrictResults bool
	// ExactValues makes the Python and Node.js runtimes keep each value's type, or refuse the value.
	ExactValues bool
	// InheritsGroup tells each event's call its group, and passes that on to its host calls.
	InheritsGroup bool
	// Health and HealthHost describe a web server's health check.
	Health, HealthHost string
	// Sessions means that clients depend on the memory of particular instances.
	Sessions bool
	// SingleVersion means that the version may run only while it is live. Its instances run code for their siblings,
	// until they have handed their data over.
	SingleVersion bool
	// Live means that an alias or a trigger leads to the version, and Replaced that a deploy or a
	// rollback has passed over it. Both can change.
	Live, Replaced bool
	// Provisional means that the version is not committed, so another may still take its Key. Its
	// instances get no calls until a spec with the same Key and Nonce is not provisional.
	Provisional bool
	// Disposable ends a provisional version as soon as its check has passed.
	Disposable bool
	Nonce      uint64
	// Created is when the version was committed, or zero.
	Created time.Time
	// trial is set for the instance that Check starts.
	trial bool

	// Concurrency is the most calls that an instance runs at once. 0 means state.SharedConcurrency,
	// or 1 if the instance asks for that.
	Concurrency int
	// Shareable means that the author could raise a Concurrency of 1, so the status may suggest it.
	Shareable bool
	// Preload forks Python's workers after the import. Preloadable means that no other setting rules that out.
	Preload, Preloadable bool
	// Queue is the maximum number of calls waiting for a slot.
	Queue int
	// Max limits the instances on this node; with 0, only memory limits them.
	Max int
	// Min is the number of instances kept warm even when idle.
	Min int
	// Warm is the number of instances that the node prewarms, if it has idle CPUs and free memory.
	// Spare means that they only stand by for the loss of another node.
	Warm  int
	Spare bool
	// Estimate is what the cluster remembers of the function. The version's own measurements override it.
	Estimate capacity.Estimate

	// MaxMemory, if not 0, makes Memory only the first estimate. On a node that overcommits, an instance may then use
	// what the node can spare, up to that many bytes.
	MaxMemory int64
	// WatchedTimeout, if not 0, replaces Timeout for a call with plugins.Call.Watched.
	WatchedTimeout time.Duration

	// Capped limits concurrent calls, across all versions, to Config.Share.
	Capped bool

	// Env is the function's environment if Config.Unseal is nil.
	Env map[string]string
	// Network says what instances may connect to. Reconcile applies changes to open
	// connections.
	Network netpolicy.Policy
	// Source is the version itself, for the hooks in Config.
	Source *state.Version
	// Job means that each call is a job.
	Job bool
	// Temporary is [sandbox.WrittenQuery.Temporary].
	Temporary []string
	// Revision makes the executor gracefully replace instances whose Secrets.Revision is lower.
	Revision uint64
	// MinLevel is the minimum sandbox level required to start an instance.
	MinLevel sandbox.Level
}

// Validate returns all errors in the spec, joined.
func (s *Spec) Validate() error {
	var errs errdefs.Problems
	errs.Check(s.App != "" && s.Function != "" && s.Version != 0, "incomplete key %s", s.Key)
	errs.Check(s.Memory > 0, "Memory is %d, want bytes above 0", s.Memory)
	errs.Check(s.Timeout > 0, "Timeout %v must be above 0", s.Timeout)
	errs.Check(s.IdleTTL >= 0 && s.StartTimeout >= 0, "IdleTTL and StartTimeout must not be negative")
	errs.Check(min(s.Concurrency, s.Queue, s.Max, s.Min) >= 0, "Concurrency, Queue, Max and Min must not be negative")
	return errs.Err()
}

func (s *Spec) traits() runtimeinfo.Traits { return runtimeinfo.Of(s.Runtime) }
