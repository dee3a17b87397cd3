package executor

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/plugins"
)

const (
	// A Service is pinged every servicePing, and must answer within serviceTimeout. One that is
	// waiting for a CPU has up to serviceTimeouts of those.
	servicePing, serviceTimeout, serviceTimeouts = time.Second, 4 * time.Second, 8
)

// ServiceSpec describes a [Service].
type ServiceSpec struct {
	// Program is a Go program that speaks frames. Args includes argv[0].
	Program *os.File
	Args    []string
	// Memory is the limit in bytes.
	Memory int64
	Conn   plugins.ConnConfig
}

// Service is a go-plugin process in the sandbox that works for the node instead of running a
// function. It has no network. It is killed if it stops answering pings. It is safe for concurrent use.
type Service struct {
	client  *plugins.Client
	process *sandbox.Process
	ctx     context.Context // its cause is why the process was killed
	kill    context.CancelCauseFunc
	fatal   atomic.Pointer[string] // the line with which the Go runtime began its last words
	ended   chan struct{}          // closed after err is set
	err     error
}

var serviceSerial atomic.Uint64

// StartService returns once the process accepts calls. ctx bounds only the start.
func (e *Executor) StartService(ctx context.Context, spec ServiceSpec) (*Service, error) {
	s := &Service{ended: make(chan struct{})}
	s.ctx, s.kill = context.WithCancelCause(context.Background())
	var output sync.WaitGroup
	box := e.cfg.Sandbox
	var err error
	s.client, err = plugins.Start(ctx, plugins.ClientConfig{
		ConnConfig: spec.Conn, FlushOutput: output.Wait, Stdout: io.Discard, Stderr: io.Discard, TempDir: box.TempDir(),
		Spawn: func(ctx context.Context, filter plugins.HandshakeFilter) (plugins.Spawned, error) {
			return s.spawn(ctx, box, spec, filter, &output)
		},
	})
	if err != nil {
		output.Wait()
		return nil, err
	}
	ready := s.client.Ready(ctx)
	go func() { // ends with the process
		defer close(s.ended)
		var charging sync.WaitGroup
		defer charging.Wait()
		charging.Go(func() { e.chargeHelper(s.process) })
		if ready == nil {
			s.watch()
		}
		exit := s.process.State()
		s.client.Kill()
		_ = s.client.Close()
		s.client.Wait()
		output.Wait()
		s.err = s.explain(exit, spec.Memory)
	}()
	if ready != nil {
		return nil, fmt.Errorf("%w, and %w", ready, s.Wait())
	}
	return s, nil
}

func (s *Service) spawn(ctx context.Context, box *sandbox.Sandbox, spec ServiceSpec, filter plugins.HandshakeFilter, output *sync.WaitGroup) (plugins.Spawned, error) {
	ours, theirs, err := plugins.Pair()
	if err != nil {
		return plugins.Spawned{}, fmt.Errorf("open data plane: %w", err)
	}
	defer theirs.Close() // the process has its own copy
	lines, printed, err := os.Pipe()
	if err != nil {
		return plugins.Spawned{}, errors.Join(err, ours.Close())
	}
	defer printed.Close()
	output.Go(func() { s.read(lines, filter) })
	run := sandbox.Spec{
		Instance: "service-" + strconv.FormatUint(serviceSerial.Add(1), 10), Code: spec.Program, Args: spec.Args,
		// With its small heap, the default GOGC would collect every few milliseconds.
		Env:   append(plugins.Environment(), "GOGC=400", "GOMEMLIMIT="+strconv.FormatInt(spec.Memory/4*3, 10)),
		Files: []*os.File{theirs}, Stdout: printed, Stderr: printed, Memory: spec.Memory,
	}
	for _, name := range []string{"SSL_CERT_FILE", "SSL_CERT_DIR"} { // it trusts the CAs that the node trusts
		if path, err := filepath.EvalSymlinks(os.Getenv(name)); err == nil && filepath.IsAbs(path) {
			run.Env = append(run.Env, name+"="+path)
			run.ReadPaths = append(run.ReadPaths, path)
		}
	}
	if s.process, err = box.Start(ctx, run); err != nil {
		return plugins.Spawned{}, errors.Join(err, ours.Close())
	}
	return plugins.Spawned{Process: s.process, Conn: ours}, nil
}

// read discards the output of the process, except for the handshake and the cause of a crash.
// A trace could hold secrets.
func (s *Service) read(from *os.File, filter plugins.HandshakeFilter) {
	defer from.Close()
	for lines, greeted := bufio.NewReaderSize(from, 512), false; ; {
		line, _, err := lines.ReadLine()
		if err != nil {
			return
		} else if !greeted {
			_, greeted = filter(line)
		}
		if text := string(line); strings.HasPrefix(text, "panic: ") || strings.HasPrefix(text, "fatal error: ") {
			s.fatal.CompareAndSwap(nil, &text)
		}
	}
}

// watch returns when the process has exited or must be killed.
func (s *Service) watch() {
	var pinging sync.WaitGroup
	defer pinging.Wait()
	ctx, stop := context.WithCancel(s.ctx)
	defer stop()
	pinging.Go(func() { s.ping(ctx) })
	select {
	case <-s.client.Done(): // give it a moment to finish dying, so that its state says why
		select {
		case <-s.process.Done():
		case <-time.After(serviceTimeout):
		}
	case <-s.ctx.Done():
	}
}

func (s *Service) ping(ctx context.Context) {
	for late := 0; backoff.Sleep(ctx, servicePing) && ctx.Err() == nil; {
		attempt, cancel := context.WithTimeout(ctx, serviceTimeout)
		err := s.client.Ping(attempt)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) {
			late = 0
			continue
		}
		late++
		if late == serviceTimeouts || late > 1 && s.process.Waiting() {
			s.kill(errors.New("was killed because it stopped responding"))
		}
	}
}

// explain says why the process has ended. exit is its state before the node killed it.
func (s *Service) explain(exit sandbox.State, memory int64) error {
	switch fatal := s.fatal.Load(); {
	case s.ctx.Err() != nil:
		return context.Cause(s.ctx)
	case exit.Pressure:
		return errors.New("was killed because the node ran out of memory")
	case exit.OOM:
		return fmt.Errorf("was killed because it needed more than %d MiB", memory>>20)
	case fatal != nil:
		return fmt.Errorf("crashed: %s", *fatal)
	case !exit.Exited:
		return errors.New("was killed because it broke the protocol")
	case exit.Signal != 0:
		return fmt.Errorf("ended with signal %d", exit.Signal)
	}
	return fmt.Errorf("exited with status %d", exit.Code)
}

// Invoke is [plugins.Conn.Invoke].
func (s *Service) Invoke(ctx context.Context, call *plugins.Call) (*plugins.Result, error) {
	return s.client.Invoke(ctx, call)
}

// SendSocket passes a descriptor to the process, and closes f.
func (s *Service) SendSocket(f *os.File) error { return s.client.SendSocket(f) }

// Done is closed when the connection to the process has ended.
func (s *Service) Done() <-chan struct{} { return s.client.Done() }

// Kill ends the process without waiting for it. Wait then returns cause.
func (s *Service) Kill(cause error) { s.kill(cause) }

// Wait returns once the process and its host calls have ended. Its error is a phrase that says why,
// such as "exited with status 1".
func (s *Service) Wait() error {
	<-s.ended
	return s.err
}
