package plugintest

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// Process runs the program under test without a sandbox or limits, which is enough for
// developing an SDK or runtime.
type Process struct {
	// Command is the program and its arguments.
	Command []string
	// Env is added to the handshake variables. Nothing is inherited.
	Env []string
	// Setup, if set, marks the process as a runtime. The suite fills in all fields
	// except Handler, Code and Cache, and sends Options.Env in it instead of setting
	// the process's environment.
	Setup *plugins.Setup
}

// ProcessTarget returns a target that runs p.
func ProcessTarget(p Process) Target {
	return Target{
		Start: func(t *testing.T, o Options) Function {
			f := &processFunction{process: p, options: o, logs: make(map[string][]plugins.LogLine)}
			t.Cleanup(f.stop)
			return f
		},
		Lacks: []Capability{EnforcesMemory},
	}
}

// processFunction runs one process at a time.
type processFunction struct {
	process Process
	options Options

	mu   sync.Mutex
	cmd  *exec.Cmd
	conn *plugins.Conn
	wg   sync.WaitGroup
	logs map[string][]plugins.LogLine
}

var _ Function = (*processFunction)(nil)

// Invoke runs one call and kills the process if the deadline passes.
func (f *processFunction) Invoke(ctx context.Context, call *plugins.Call) (*plugins.Result, error) {
	conn, cmd, err := f.instance()
	if err != nil {
		return nil, err
	}
	reply, err := conn.Invoke(ctx, call)
	if errors.Is(err, context.DeadlineExceeded) {
		_ = cmd.Process.Kill()
		_ = conn.Close() // ends the processes that it has forked
	}
	return reply, err
}

// instance returns the running process, or starts one.
func (f *processFunction) instance() (*plugins.Conn, *exec.Cmd, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.conn != nil {
		select {
		case <-f.conn.Done():
			_ = f.conn.Close()
		default:
			return f.conn, f.cmd, nil
		}
	}
	local, remote, err := plugins.Pair()
	if err != nil {
		return nil, nil, err
	}
	defer remote.Close()
	cmd := exec.Command(f.process.Command[0], f.process.Command[1:]...)
	cmd.ExtraFiles = []*os.File{remote}
	cmd.Env = append(plugins.Environment(), f.process.Env...)
	if f.process.Setup == nil {
		for k, v := range f.options.Env {
			cmd.Env = append(cmd.Env, k+"="+v)
		}
	}
	stderr, err := cmd.StderrPipe()
	if err != nil {
		return nil, nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, nil, fmt.Errorf("start: %w", err)
	}
	f.wg.Go(func() {
		f.collect(bufio.NewScanner(stderr))
		_ = cmd.Wait()
	})
	f.cmd = cmd
	f.conn = plugins.NewConn(local, plugins.ConnConfig{Host: f.options.Host})
	if f.process.Setup != nil {
		if err := f.conn.Setup(f.setup()); err != nil {
			return nil, nil, err
		}
	}
	return f.conn, f.cmd, nil
}

// setup returns the SETUP message with the case's options applied.
func (f *processFunction) setup() *plugins.Setup {
	s := *f.process.Setup
	s.App = "default"
	s.Function = "conformance"
	s.Version = 1
	s.Timeout = waitTimeout
	s.Concurrency = uint32(max(f.options.Concurrency, 1))
	s.Memory = uint64(f.options.Memory)
	s.Env = slices.Clone(s.Env)
	for k, v := range f.options.Env {
		s.Env = append(s.Env, frame.Attribute{Name: k, Value: v})
	}
	return &s
}

func (f *processFunction) collect(s *bufio.Scanner) {
	for s.Scan() {
		l := plugins.ParseLogLine(s.Bytes(), time.Now())
		f.mu.Lock()
		f.logs[l.RequestID] = append(f.logs[l.RequestID], l)
		f.mu.Unlock()
	}
}

// Logs returns the lines logged so far for a request.
func (f *processFunction) Logs(requestID string) ([]plugins.LogLine, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.logs[requestID]), nil
}

func (f *processFunction) stop() {
	f.mu.Lock()
	cmd := f.cmd
	conn := f.conn
	f.mu.Unlock()
	if cmd != nil {
		_ = cmd.Process.Kill()
		_ = conn.Close()
	}
	f.wg.Wait()
}
