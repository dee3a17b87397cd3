//go:build !wasip1

package covey

import (
	"fmt"
	"io"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/covey-dev/covey/plugins/frame"
)

// exchange holds a call's transport state.
type exchange struct {
	in       *frame.Incoming
	stream   *frame.StreamWriter // set by the first Write of a streamed output
	began    time.Time
	usedCPU  time.Duration // reported through AddUsage
	usedPeak uint64
	// inputFile and largeOutput come from frame.Invoke.
	inputFile   string
	largeOutput bool
}

// handle serves one INVOKE frame.
func (r *runtime) handle(in *frame.Incoming) {
	defer r.leave()
	c := &call{runtime: r, exchange: exchange{in: in, began: time.Now()}}
	var head frame.Invoke
	if err := head.Parse(in.Head()); err != nil || in.Type() != frame.InvokeCall {
		_ = in.Fail(nil, &frame.Failure{Kind: frame.KindPlatform, Type: "BadCall", Message: "malformed call"})
		return
	}
	if head.Remaining > 0 {
		in.SetTimeout(head.Remaining)
		c.invocation.Deadline = c.began.Add(head.Remaining)
	}
	c.Context = in.CallerContext()
	c.lifetime = in.Context()
	c.invocation.fill(&head)
	// The handler may keep its payload, so it cannot be a reused buffer.
	c.payload = in.TakeBody()
	c.inputFile = head.InputFile
	c.largeOutput = head.LargeOutput
	if c.inputFile != "" {
		mapped, err := mapFile(c.inputFile)
		if err != nil {
			_ = in.Refuse(nil, &frame.Refusal{Code: "no_input", Message: err.Error()})
			return
		}
		defer func() { _ = syscall.Munmap(mapped) }() // it fails only for an empty file
		c.payload = mapped
	}
	output, err := c.invoke()
	c.finish(output, err)
}

// invoke runs the handler and turns a panic into an error.
func (c *call) invoke() (output []byte, err error) {
	returned := false
	defer func() {
		if returned {
			return
		}
		if v := recover(); v != nil {
			err = &panicError{value: v, stack: string(debug.Stack())}
			return
		}
		// runtime.Goexit cannot be recovered, so respond before the goroutine exits.
		c.finish(nil, &panicError{value: "the handler called runtime.Goexit"})
	}()
	output, err = c.runtime.run(c)
	returned = true
	return output, err
}

// finish sends the response. Send errors are ignored: they mean that the node is gone
// and the process is about to exit.
func (c *call) finish(output []byte, err error) {
	switch {
	case err != nil && c.stream != nil:
		_ = c.stream.Fail(c.failure(err))
	case err != nil:
		_ = c.in.Fail(nil, c.failure(err))
	case c.stream != nil:
		_ = c.stream.Close()
	default:
		c.respond(output)
	}
}

func (c *call) respond(output []byte) {
	if limit := c.runtime.maxOutput.Load(); limit > 0 && int64(len(output)) > limit {
		c.respondLarge(output, limit)
		return
	}
	c.result.Stats = c.runtime.stats(c.began)
	c.result.Stats.CPU += c.usedCPU
	c.result.Stats.PeakMemory = max(c.result.Stats.PeakMemory, c.usedPeak)
	_ = c.in.Reply(frame.ResultReply, &c.result, output)
}

// respondLarge streams an output that exceeds the node's limit, if the call allows that.
func (c *call) respondLarge(output []byte, limit int64) {
	if !c.largeOutput {
		_ = c.in.Fail(nil, &frame.Failure{Kind: frame.KindFunction, Type: frame.ErrorResponseTooLarge, Message: frame.ExceedsLimit(limit)})
		return
	}
	_, err := (*streamWriter)(c).Write(output)
	c.finish(nil, err)
}

// minSampleGap is the shortest time between two readings of the process's usage. Reading it after
// every call of a burst took a tenth of an empty handler's CPU time.
const minSampleGap = 100 * time.Microsecond

// stats returns a call's resource usage. CPU time used by concurrent calls is charged
// to whichever finishes next, so the total matches the process's.
func (r *runtime) stats(began time.Time) frame.Stats {
	s := frame.Stats{Run: time.Since(began)}
	if r.initTime.Load() != 0 {
		s.Init = time.Duration(r.initTime.Swap(0))
	}
	ended := began.Add(s.Run).UnixNano()
	if time.Duration(ended-r.sampledAt.Load()).Abs() < minSampleGap {
		return s
	}
	r.sampledAt.Store(ended)
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err == nil {
		now := usage.Utime.Nano() + usage.Stime.Nano()
		s.CPU = time.Duration(max(now-r.cpu.Swap(now), 0))
		s.PeakMemory = peakMemory(&usage)
	}
	return s
}

// streamWriter writes a streamed response.
type streamWriter call

var _ io.Writer = (*streamWriter)(nil)

// Write sends p immediately. The first Write also sends the content type, status and
// attributes.
func (w *streamWriter) Write(p []byte) (int, error) {
	c := (*call)(w)
	if c.stream == nil {
		stream, err := c.in.Stream(frame.ResultReply, &c.result)
		if err != nil {
			return 0, fmt.Errorf("write output: %w", err)
		}
		c.stream = stream
	}
	return c.stream.Write(p)
}
