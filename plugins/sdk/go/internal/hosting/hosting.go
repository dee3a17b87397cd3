// Package hosting connects the SDK to package runtimesdk, so that the SDK need not export what only runtimes use.
package hosting

import (
	"context"
	"io"
	"time"

	"github.com/covey-dev/covey/plugins/frame"
)

// Handler runs one call of a loaded function.
type Handler = func(ctx context.Context, payload []byte, w io.Writer) ([]byte, error)

// Options says how a function is served.
type Options struct {
	Init     []func(context.Context) error
	Shutdown []func()
	// Tasks are declared to the node. The handler finds the one to run in the invocation.
	Tasks []Task
	// Load, if set, returns the handler for the function in SETUP. That replaces the program's own.
	Load func(context.Context, *frame.Setup) (Handler, error)
}

// Task is a declaration with its handler.
type Task struct {
	frame.Task
	Run func(ctx context.Context, payload []byte) ([]byte, error) `json:"-"`
}

// CallKey is the context key of the current call, which is a [Call].
type CallKey struct{}

// PlatformKey is the context key of the covey.Platform that a test has put in the place of a node.
type PlatformKey struct{}

// Call is what a runtime needs of a call. Package runtimesdk describes the methods.
type Call interface {
	Disconnected() bool
	AddUsage(cpu time.Duration, peakMemory uint64)
	MaxOutput() int64
	Payloads() (inputFile string, largeOutput bool)
	HostCall(ctx context.Context, request *frame.HostRequest, payload []byte) ([]byte, frame.HostResult, error)
	// Adopt makes the call in ctx use this call's connection to the node.
	Adopt(ctx context.Context)
}
