package executor

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/covey-dev/covey/executor/sandbox"
)

// Key identifies a version of a function.
type Key struct {
	App, Function string
	Version       uint64
}

// String returns the key as "app/function:version".
func (k Key) String() string {
	return k.App + "/" + k.Function + ":" + strconv.FormatUint(k.Version, 10)
}

// Spec describes how to run a version on this node. Queue, Max and Min are this node's
// shares and may differ between calls; the other fields are fixed for a version. A Spec
// must not be modified after it is passed to the executor.
type Spec struct {
	Key

	// Runtime is "go" or the name of one of Config.Runtimes.
	Runtime string
	// Handler names the entry point within the code, for runtimes that need it.
	Handler string
	// Digest identifies the code for Config.Code.
	Digest string

	// Memory is each instance's limit in bytes. It is reserved from the node's budget.
	Memory int64
	// Timeout bounds one call from its start in an instance to its last byte.
	Timeout time.Duration
	// IdleTTL is how long an idle instance is kept.
	IdleTTL time.Duration
	// StartTimeout bounds the time from exec to READY, including the function's
	// initialisation; 0 means Config.StartTimeout.
	StartTimeout time.Duration

	// Concurrency is the number of concurrent calls per instance; 0 means 1.
	Concurrency int
	// Queue is the maximum number of calls waiting for a slot.
	Queue int
	// Max limits the instances on this node; with 0, only memory limits them.
	Max int
	// Min is the number of instances kept warm even when idle.
	Min int

	// Reserved limits concurrent calls, across all versions, to Config.Share.
	Reserved bool

	// Env is the function's environment.
	Env map[string]string
	// MinLevel is the minimum sandbox level required to start an instance.
	MinLevel sandbox.Level
}

// Validate returns all errors in the spec, joined.
func (s *Spec) Validate() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	if s.App == "" || s.Function == "" || s.Version == 0 {
		bad("incomplete key %s", s.Key)
	}
	if s.Memory <= 0 {
		bad("Memory is %d, want bytes above 0", s.Memory)
	}
	if s.Timeout <= 0 || s.IdleTTL <= 0 {
		bad("Timeout %v and IdleTTL %v must be above 0", s.Timeout, s.IdleTTL)
	}
	if s.StartTimeout < 0 || s.Concurrency < 0 || s.Queue < 0 || s.Max < 0 || s.Min < 0 {
		bad("StartTimeout, Concurrency, Queue, Max and Min must not be negative")
	}
	return errors.Join(errs...)
}

// concurrency returns Concurrency with its default applied.
func (s *Spec) concurrency() int { return max(s.Concurrency, 1) }
