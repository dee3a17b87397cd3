package wasm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/tetratelabs/wazero/experimental"
	"github.com/tetratelabs/wazero/sys"

	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/runtime/stdio"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// grace is how long a module that polls for cancellation gets to exit on its own.
const grace = 100 * time.Millisecond

// call is one run of the module.
type call struct {
	host      *host
	ctx       context.Context
	requestID string
	env       []string
	input     []byte
	stderr    *stdio.Stderr
	maxOutput int64     // in bytes; zero for no limit
	stream    io.Writer // if set, receives the output instead

	output  []byte
	guest   context.Context // cancelling it stops the module
	abort   context.CancelCauseFunc
	failure *covey.Error // set by covey.fail
	// retryAfter is set by covey.retry_after. A negative one means never.
	retryAfter time.Duration
	reply      []byte // from the last host call
}

// callKey is the context key that host functions use to find the call.
type callKey struct{}

// run runs a new instance of the module to completion and releases its memory.
func (c *call) run() error {
	m := c.host.module
	c.guest, c.abort = context.WithCancelCause(context.WithoutCancel(c.ctx))
	defer c.abort(nil)
	stop := context.AfterFunc(c.ctx, func() {
		if m.pollsCancel && errors.Is(c.ctx.Err(), context.Canceled) {
			// The timer is harmless if it fires after the call has finished.
			time.AfterFunc(grace, func() { c.abort(c.ctx.Err()) })
			return
		}
		c.abort(c.ctx.Err())
	})
	defer stop()
	memory := &allocator{budget: c.host.memory}
	defer memory.release()
	ctx := experimental.WithMemoryAllocator(context.WithValue(c.guest, callKey{}, c), memory)
	return c.outcome(c.start(ctx))
}

// start runs the module and returns wazero's error.
func (c *call) start(ctx context.Context) (err error) {
	defer func() {
		// wazero panics if the initial memory cannot be allocated.
		if v := recover(); v != nil {
			err = covey.Errorf("OutOfMemory", "start the module: %v", v)
		}
	}()
	config := withEnv(c.host.config, c.env).
		WithStdin(bytes.NewReader(c.input)).WithStdout((*stdout)(c)).WithStderr(c.stderr).WithNanosleep(c.sleep)
	instance, err := c.host.engine.runtime.InstantiateModule(ctx, c.host.module.compiled, config)
	if err != nil {
		return err
	}
	defer instance.Close(ctx)
	_, err = instance.ExportedFunction(entry).Call(ctx)
	return err
}

// outcome converts the module's exit error to the call's error.
func (c *call) outcome(err error) error {
	var exit *sys.ExitError
	var typed *covey.Error
	cause := context.Cause(c.guest)
	switch {
	case err != nil && cause != nil && c.ctx.Err() != nil:
		c.stderr.Flush()
		return stdio.Expired(c.ctx)
	case err != nil && cause != nil:
		c.stderr.Flush()
		return cause
	case c.failure != nil:
		c.stderr.Flush()
		return stdio.Advise(c.failure, c.retryAfter < 0, c.retryAfter)
	case err == nil, errors.As(err, &exit) && exit.ExitCode() == 0:
		c.stderr.Flush()
		return nil
	case errors.As(err, &typed):
		c.stderr.Flush()
		return typed
	case exit != nil:
		return c.stderr.Exited(int(exit.ExitCode()))
	}
	message, stack, _ := strings.Cut(err.Error(), "\n")
	failure := c.stderr.Failure("Trap", message)
	if failure.Unhandled {
		failure.Stack = strings.TrimSpace(stack + "\n\n" + failure.Stack)
	}
	return failure
}

// sleep implements the WASI sleep. Aborting the call interrupts it.
func (c *call) sleep(ns int64) {
	timer := time.NewTimer(time.Duration(ns))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-c.guest.Done():
		// wazero treats this panic as the module exiting.
		panic(sys.NewExitError(sys.ExitCodeContextCanceled))
	}
}

// stdout receives the module's output.
type stdout call

// Write aborts the module if the output exceeds the limit or cannot be sent.
func (w *stdout) Write(p []byte) (int, error) {
	c := (*call)(w)
	if c.stream != nil {
		n, err := c.stream.Write(p)
		if err != nil {
			c.abort(fmt.Errorf("forward output: %w", err))
		}
		return n, err
	}
	if c.maxOutput > 0 && int64(len(c.output)+len(p)) > c.maxOutput {
		err := covey.Errorf(frame.ErrorResponseTooLarge, "%s", frame.ExceedsLimit(c.maxOutput))
		c.abort(err)
		return 0, err
	}
	c.output = append(c.output, p...)
	return len(p), nil
}
