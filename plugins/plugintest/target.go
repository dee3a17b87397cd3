package plugintest

import (
	"context"
	"testing"

	"github.com/covey-dev/covey/plugins"
)

// Options configures the program under test.
type Options struct {
	// Env is added to its environment.
	Env map[string]string
	// Memory is its limit in bytes; zero means the host's default.
	Memory int64
	// Concurrency is the number of concurrent calls per instance; zero means 1. The
	// host must send a Function's calls to one instance while they fit.
	Concurrency int
	// Host serves its host calls. Nil refuses them.
	Host plugins.HostHandler
}

// Function is the program under test, running on its host. If its process exits, the
// next Invoke starts another.
type Function interface {
	// Invoke runs one call. The host kills the instance if ctx's deadline passes.
	Invoke(ctx context.Context, call *plugins.Call) (*plugins.Result, error)
	// Logs returns the lines that were logged so far under a request id.
	Logs(requestID string) ([]plugins.LogLine, error)
}

// Capability is an optional host feature.
type Capability string

// Capabilities that cases can require.
const (
	// ExplainsFailures means that a failed start or a panic reports the program's own message.
	// A web server's message is only in its log.
	ExplainsFailures Capability = "explained failures"
	// EnforcesMemory means that an instance is killed if it exceeds Options.Memory.
	EnforcesMemory Capability = "enforces memory limits"
	// ServesHostCalls means that Options.Host is honoured.
	ServesHostCalls Capability = "serves host calls"
	// ReachesPlatform means that the program can use event sources, tables and buckets.
	ReachesPlatform Capability = "reaches sources, tables and buckets"
	// Streams means that responses can be streamed.
	Streams Capability = "streams output"
	// PropagatesCancellation means that a handler is notified when its call is
	// cancelled.
	PropagatesCancellation Capability = "propagates cancellation to the handler"
	// DistinguishesHandledErrors means that returned errors are not reported as
	// unhandled.
	DistinguishesHandledErrors Capability = "distinguishes handled from unhandled errors"
	// ProvidesFullContext means that a handler receives the attempt, node, content type
	// and attributes.
	ProvidesFullContext Capability = "provides attempt, node, content type and attributes"
)

// Target is a host and the program under test.
type Target struct {
	// Start sets up the function, possibly starting its process lazily, and stops it
	// when t finishes. Required.
	Start func(t *testing.T, o Options) Function
	// Lacks lists the host's missing capabilities. Cases that need them are not run.
	Lacks []Capability
	// LargePayloads adds the cases whose calls set InputFile and LargeOutput. It is the runtime's trait of that name.
	LargePayloads bool
	// PollsMemory means that the host enforces Options.Memory by polling, so that a brief excess may pass.
	PollsMemory bool
}
