package command

import (
	"bytes"
	"context"
	"io"
	"os"
	"time"

	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/runtime/container"
	"github.com/covey-dev/covey/plugins/runtime/stdio"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// envAPI holds the URL for host calls.
const envAPI = "COVEY_API"

// host runs one function's program.
type host struct {
	setup   *covey.Setup
	program *executable
	env     []string // shared by all processes
	log     *stdio.Log
	api     *api
	running processSet
}

// Main is the entry point of the runtime process. It does not return.
func Main() {
	adoptOrphans()
	h := &host{log: stdio.NewLog(os.Stderr), api: startAPI()}
	covey.ServeRuntime(h.load)
}

// load binds the process to a function. During preparation it only validates the handler.
func (h *host) load(ctx context.Context, s *covey.Setup) (covey.RuntimeHandler, error) {
	image, err := container.From(s)
	if err != nil {
		return nil, err
	}
	if h.program, err = resolve(s, image); err != nil {
		return nil, err
	}
	h.setup = s
	h.env = stdio.Base(os.Environ(), s)
	if s.Preparing {
		return nil, nil
	}
	if s.Env.Get(stdio.EnvInitRun) != "" {
		if err := h.initialise(ctx); err != nil {
			return nil, err
		}
	}
	return h.handle, nil
}

// initialise runs the program once without a call.
func (h *host) initialise(ctx context.Context) error {
	_, err := h.execute(ctx, &run{
		env: append(h.apiEnv(""), stdio.EnvInitRun+"=1"), stderr: h.log.Stderr(""), output: &collector{limit: maxInitOutput},
	})
	return err
}

// maxInitOutput is a generous limit on the output of the init run, which is discarded.
const maxInitOutput = 1 << 20

// apiEnv returns a copy of the shared environment plus the host call URL for one call.
func (h *host) apiEnv(requestID string) []string {
	env := make([]string, len(h.env), len(h.env)+8)
	copy(env, h.env)
	if address := h.api.address(requestID); address != "" {
		env = append(env, envAPI+"="+address)
	}
	return env
}

// handle runs one call as a process.
func (h *host) handle(ctx context.Context, payload []byte, w io.Writer) ([]byte, error) {
	i := covey.FromContext(ctx)
	done := h.api.register(ctx, i.RequestID)
	defer done()
	if t := h.setup.Env.Get(stdio.EnvOutputType); t != "" {
		covey.SetContentType(ctx, t)
	}
	out := &collector{limit: covey.MaxOutput(ctx)}
	if covey.LargeOutput(ctx) {
		out.stream = w
	}
	r := &run{env: stdio.Environment(h.apiEnv(i.RequestID), i), input: payload, inputPath: covey.InputFile(ctx), stderr: h.log.Stderr(i.RequestID), output: out}
	if h.setup.Env.Get(stdio.EnvStreamOutput) != "" {
		r.output = w
	}
	r.job = i.Attributes[frame.AttributeJob] != ""
	job := jobOutput{result: out}
	if r.job {
		job.log = h.log.Stderr(i.RequestID)
		defer job.log.Flush()
		r.output = &job
		job.log.Live = true
		r.stderr.Live = true
	}
	usage, err := h.execute(ctx, r)
	if usage != nil {
		covey.AddUsage(ctx, time.Duration(usage.Utime.Nano()+usage.Stime.Nano()), peakMemory(usage))
	}
	return out.b, err
}

// jobOutput passes a job's standard output on as its result, and also logs it while it is text.
type jobOutput struct {
	log    *stdio.Stderr
	result io.Writer
	binary bool // the output has had a zero byte, so it would only flood the log
}

// Write implements [io.Writer].
func (o *jobOutput) Write(p []byte) (int, error) {
	o.binary = o.binary || bytes.IndexByte(p, 0) >= 0
	if !o.binary {
		_, _ = o.log.Write(p) // it never fails
	}
	return o.result.Write(p)
}
