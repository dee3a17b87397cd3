package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/test/covey-bench/driver"
)

// The roles of a system's processes. A node's instances are workers.
const (
	roleServer = iota
	roleWorker
	roleClient
	roles
)

// queueSystem is Covey or a peer, with its workers and its driver.
type queueSystem struct {
	contest contest
	// dir has the data, the output of all processes, and the programs of testdata/peers in the contest's language.
	dir string
	env []string
	// settings names all that differs from the system's defaults.
	settings string
	// servers holds a peer's servers, and how to stop all other parts. cluster is set only for Covey.
	servers server
	cluster *nodes
	pids    [roles][]int
	orders  *json.Encoder
	answers *json.Decoder
}

func newQueueSystem(parent string, c contest) (*queueSystem, error) {
	dir, err := os.MkdirTemp(parent, "")
	if err != nil {
		return nil, err
	}
	s := &queueSystem{contest: c, dir: dir, env: []string{"PATH=/usr/bin:/bin", "HOME=" + dir, "PYTHONPYCACHEPREFIX=" + parent + "/bytecode"}}
	s.servers.stops = []func(){func() { _ = filetree.Remove(dir) }} // the end of the run tries again
	return s, s.copyPrograms(dir)
}

func (s *queueSystem) copyPrograms(to string) error {
	if s.contest.language == "go" {
		return os.MkdirAll(to, 0o755)
	}
	return os.CopyFS(to, os.DirFS("test/covey-bench/testdata/peers/"+s.contest.language))
}

func (s *queueSystem) stop() { s.servers.stop() }

// spawn starts a process in a group of its own, which stop kills. prepare, if set, may change the command.
func (s *queueSystem) spawn(ctx context.Context, role int, prepare func(*exec.Cmd) error, command ...string) error {
	output, err := os.OpenFile(filepath.Join(s.dir, "output"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer output.Close()
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Dir = s.dir
	cmd.Env = s.env
	cmd.Stdout = output
	cmd.Stderr = output
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if prepare != nil {
		if err := prepare(cmd); err != nil {
			return err
		}
	}
	p, err := start(cmd)
	if err != nil {
		return fmt.Errorf("%w; run scripts/install-bench-deps peers", err)
	}
	s.pids[role] = append(s.pids[role], p.pid())
	s.servers.stops = append(s.servers.stops, func() {
		_ = syscall.Kill(-p.pid(), syscall.SIGKILL) // the group may have ended
		<-p.done
	})
	return nil
}

// startWorkers runs a command n times.
func (s *queueSystem) startWorkers(ctx context.Context, n int, command ...string) error {
	for range n {
		if err := s.spawn(ctx, roleWorker, nil, command...); err != nil {
			return err
		}
	}
	return nil
}

// listen runs a command with a free port, and returns the port once it listens.
func (s *queueSystem) listen(ctx context.Context, role int, command func(port string) []string) (string, error) {
	ports, err := freePorts(1)
	if err != nil {
		return "", err
	}
	if err := s.spawn(ctx, role, nil, command(ports[0])...); err != nil {
		return "", err
	}
	return ports[0], awaitListener(ctx, "127.0.0.1:"+ports[0])
}

func freePorts(n int) (ports []string, _ error) {
	for len(ports) < n {
		port, err := freePort()
		if err != nil {
			return nil, err
		}
		if text := fmt.Sprint(port); !slices.Contains(ports, text) {
			ports = append(ports, text)
		}
	}
	return ports, nil
}

// startDriver starts a program that follows the orders of package driver, and waits until it is ready.
func (s *queueSystem) startDriver(ctx context.Context, command ...string) error {
	err := s.spawn(ctx, roleClient, func(cmd *exec.Cmd) error {
		cmd.Stdout = nil
		in, inErr := cmd.StdinPipe()
		out, outErr := cmd.StdoutPipe()
		s.orders = json.NewEncoder(in)
		s.answers = json.NewDecoder(out)
		return errors.Join(inErr, outErr)
	}, command...)
	if err == nil {
		_, err = s.answer()
	}
	return err
}

// ask gives the driver an order, and returns the milliseconds of its requests. The end of the driver's context ends the wait.
func (s *queueSystem) ask(o driver.Order) ([]float64, error) {
	if err := s.orders.Encode(o); err != nil {
		return nil, fmt.Errorf("write to the driver: %w", err)
	}
	return s.answer()
}

func (s *queueSystem) answer() (took []float64, _ error) {
	if err := s.answers.Decode(&took); err != nil {
		return nil, fmt.Errorf("read from the driver: %w", err)
	}
	return took, nil
}

// hold keeps the workers from running calls, or lets them again.
func (s *queueSystem) hold(ctx context.Context, held bool) (err error) {
	signal := syscall.SIGCONT
	switch {
	case s.cluster != nil && held:
		_, err = s.cluster.client.PauseTrigger(ctx, "default", taskName)
	case s.cluster != nil:
		_, err = s.cluster.client.ResumeTrigger(ctx, "default", taskName)
	case held:
		signal = syscall.SIGSTOP
	}
	for _, pid := range s.pids[roleWorker] {
		err = errors.Join(err, syscall.Kill(-pid, signal))
	}
	return err
}

// await waits until every call has a recorded outcome.
func (s *queueSystem) await(ctx context.Context) error {
	if s.cluster == nil || s.contest.transactional {
		if _, err := s.ask(driver.Order{Kind: driver.Await}); err != nil || s.cluster == nil {
			return err
		}
	}
	queues, err := s.cluster.awaitEmpty(ctx, "async/"+taskName, time.Minute)
	q, found := queues["async/"+taskName]
	if err == nil && (!found || pending(q) > 0 || q.Dead > 0) {
		return fmt.Errorf("not all calls have succeeded: %+v", queues)
	}
	return err
}

// cpu returns the CPU time of each role so far.
func (s *queueSystem) cpu() (used [roles]time.Duration) {
	for role, pids := range s.pids {
		for _, pid := range pids {
			used[role] += treeCPU(pid)
		}
	}
	used[roleServer] += s.servers.cpu()
	if s.cluster != nil {
		for _, m := range s.cluster.members {
			used[roleServer] += processCPU(m.pid())
			for _, pid := range descendants(m.pid()) {
				used[roleWorker] += processCPU(pid)
			}
		}
	}
	return used
}

// lastOutput returns the end of what the processes have printed.
func (s *queueSystem) lastOutput() string {
	text, _ := os.ReadFile(filepath.Join(s.dir, "output")) // no process may have started
	return strings.ToValidUTF8(string(text[max(len(text)-3000, 0):]), "")
}
