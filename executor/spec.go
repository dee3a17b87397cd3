package executor

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/covey-dev/covey/executor/sandbox"
)

// Key names one version of one function.
type Key struct {
	App, Function string
	Version       uint64
}

// String returns the key as "app/function:version".
func (k Key) String() string {
	return k.App + "/" + k.Function + ":" + strconv.FormatUint(k.Version, 10)
}

// Spec says how a version is run on this node. Everything but Queue, Max and Min
// is fixed for a version; those are this node's shares and may change with every
// call. A Spec is not changed once it was given to the executor.
type Spec struct {
	Key

	// Runtime is how the code is hosted: "go", or one of Config.Runtimes.
	Runtime string
	// Handler names the entry point within the code, for runtimes that need it.
	Handler string
	// Digest names the code for Config.Code.
	Digest string

	// Memory is each instance's limit in bytes, and what it takes of the node's
	// budget while it lives.
	Memory int64
	// Timeout bounds one call from its start in an instance to its last byte.
	Timeout time.Duration
	// IdleTTL is how long an instance without work is kept.
	IdleTTL time.Duration
	// StartTimeout bounds the time from exec to READY, the function's own
	// initialisation included; 0 means Config.StartTimeout.
	StartTimeout time.Duration

	// Concurrency is how many calls an instance runs at once; 0 means 1.
	Concurrency int
	// Queue is how many calls may wait here while nothing is free.
	Queue int
	// Max is how many instances this node may have; 0 leaves it to memory.
	Max int
	// Min is how many instances are kept warm here, idle or not.
	Min int

	// Reserved bounds the calls of all versions of the function by Config.Share.
	Reserved bool

	// Env is the function's environment.
	Env map[string]string
	// MinLevel refuses to start instances in a weaker sandbox.
	MinLevel sandbox.Level
}

// Validate reports everything that is wrong with the spec at once.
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

// concurrency is how many calls an instance runs at once.
func (s *Spec) concurrency() int { return max(s.Concurrency, 1) }
