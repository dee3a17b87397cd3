package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/testenv"
)

// node is a simulated machine: a data directory, three ports and possibly a running
// daemon.
type node struct {
	t    testing.TB
	name string
	bin  string // the daemon's program
	dir  string
	log  string   // daemon output across all restarts
	env  []string // additional variables of the daemon

	// The addresses to listen on; move changes them.
	api, peer, gossip string
	front             *front // nil unless the test runs behind a proxy

	mu      sync.Mutex
	proc    *process // guarded by mu; nil while no daemon runs
	id      string   // guarded by mu
	outputs *os.File // guarded by mu
}

// process is one run of the daemon.
type process struct {
	cmd    *exec.Cmd
	exited chan struct{} // closed once it was waited for
	state  error         // set before exited is closed
}

// newNode prepares a node without starting it. Its daemon is stopped when the test
// finishes.
func newNode(t testing.TB, name string) *node {
	t.Helper()
	testenv.Nodes(t, 1)
	root := t.TempDir()
	n := &node{t: t, name: name, bin: coveyBin, dir: filepath.Join(root, "data"), log: filepath.Join(root, name+".log")}
	n.move()
	out, err := os.OpenFile(n.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	n.outputs = out
	t.Cleanup(n.cleanup)
	return n
}

// cleanup stops the daemon and, if the test failed, prints the tail of its log.
func (n *node) cleanup() {
	if p := n.running(); p != nil {
		select {
		case <-p.exited:
			n.t.Errorf("%s ended by itself: %v", n.name, p.state)
		default:
			if !n.savesCoverage(p) {
				n.kill()
			}
		}
	}
	_ = n.outputs.Close()
	if n.t.Failed() {
		n.t.Logf("end of the log of %s:\n%s", n.name, tail(n.log, 12<<10))
	}
}

// savesCoverage stops the daemon gracefully under `make cover`, since a killed one writes no
// counters. It reports whether the daemon has exited.
func (n *node) savesCoverage(p *process) bool {
	if testing.CoverMode() == "" {
		return false
	}
	n.resume()
	n.signal(syscall.SIGTERM)
	select {
	case <-p.exited:
		return true
	case <-time.After(15 * time.Second):
		return false
	}
}

func tail(path string, most int) []byte {
	text, err := os.ReadFile(path)
	if err != nil {
		return []byte(err.Error())
	}
	if len(text) > most {
		text = text[len(text)-most:]
		_, text, _ = bytes.Cut(text, []byte("\n"))
	}
	return text
}

// move assigns new addresses, which take effect at the next start.
func (n *node) move() {
	n.api, n.peer, n.gossip = loopback.Address(n.t), loopback.Address(n.t), loopback.Address(n.t)
}

// launch starts the daemon with extra flags and returns immediately.
func (n *node) launch(flags ...string) *process {
	n.t.Helper()
	args := append([]string{
		"start", "--unrestricted-network", "--name", n.name, "--data-dir", n.dir, "--advertise", "127.0.0.1",
		"--shutdown-delay", "0", "--normal-priority",
		"--api", n.api, "--peer", n.peer, "--gossip", n.gossip, "--node-memory", "2GiB", "--log-format", "json",
	}, flags...)
	if name := n.t.Name(); !strings.HasPrefix(name, "TestIntegration") && !strings.HasPrefix(name, "TestSoak") {
		// Probing the interpreters would take much of the processor time of these tests.
		args = append(args, "--runtimes", "plugin")
	}
	if program := frontProgram(n.t); program != "" {
		if n.front == nil {
			n.front = startFront(n.t, program, n.api)
		}
		args = append(args, n.front.flags...)
	}
	cmd := exec.Command(n.bin, args...)
	cmd.Env = append(environment(), n.env...)
	cmd.Stdout, cmd.Stderr = n.outputs, n.outputs
	// Linux divides the processors among sessions and cgroups first. In the test's session, all
	// daemons together would get only as much as the functions of one.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setsid: true}
	p := &process{cmd: cmd, exited: make(chan struct{})}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.proc != nil {
		n.t.Fatalf("%s runs already", n.name)
	}
	if err := startProcess(cmd); err != nil {
		n.t.Fatalf("start %s: %v", n.name, err)
	}
	n.proc = p
	go func() { // exits with the process, which cleanup stops
		p.state = cmd.Wait()
		if p.state == nil {
			p.state = errors.New("exit status 0")
		}
		close(p.exited)
	}()
	return p
}

// refuses launches a daemon that is expected to exit, and returns the tail of its log.
func (n *node) refuses(flags ...string) string {
	n.t.Helper()
	p := n.launch(flags...)
	select {
	case <-p.exited:
	case <-time.After(time.Minute):
		n.t.Fatalf("%s goes on", n.name)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.proc = nil
	return string(tail(n.log, 2<<10))
}

// environment returns the test's environment without variables that could select
// another cluster.
func environment() []string {
	var env []string
	for _, pair := range os.Environ() {
		if len(pair) < 6 || pair[:6] != "COVEY_" {
			env = append(env, pair)
		}
	}
	return env
}

// start starts the daemon and waits until it serves.
func (n *node) start(flags ...string) {
	n.t.Helper()
	p := n.launch(flags...)
	n.awaitReady(p)
}

func (n *node) awaitReady(p *process) {
	n.t.Helper()
	await(n.t, 60*time.Second, n.name+" is ready", func() error {
		select {
		case <-p.exited:
			n.t.Fatalf("%s ended while it started: %v", n.name, p.state)
		default:
		}
		return get("http://" + n.api + "/readyz?verbose")
	})
	if n.front != nil {
		n.divertCommands()
	}
}

// awaitGoodStatus waits until `covey status` finds nothing critical.
func (n *node) awaitGoodStatus() {
	n.t.Helper()
	await(n.t, formTime, "nothing is critical", func() error {
		_, err := covey("status", "--data-dir", n.dir)
		return err
	})
}

// get requires status 200.
func get(url string) error {
	c := http.Client{Timeout: 2 * time.Second}
	resp, err := c.Get(url)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, 4096))
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", url, resp.Status, text)
	}
	return err
}

func (n *node) running() *process {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.proc
}

// pid returns the daemon's process ID.
func (n *node) pid() int { return n.running().cmd.Process.Pid }

// kill sends SIGKILL and waits for the daemon to exit.
func (n *node) kill() {
	n.t.Helper()
	n.end(syscall.SIGKILL, 10*time.Second)
}

// stop shuts the daemon down gracefully.
func (n *node) stop() {
	n.t.Helper()
	n.end(syscall.SIGTERM, 60*time.Second)
}

func (n *node) end(signal syscall.Signal, most time.Duration) {
	n.t.Helper()
	n.mu.Lock()
	p := n.proc
	n.proc = nil
	n.mu.Unlock()
	if p == nil {
		n.t.Errorf("%s does not run", n.name)
		return
	}
	if err := p.cmd.Process.Signal(signal); err != nil {
		n.t.Errorf("%s to %s: %v", signal, n.name, err)
	}
	select {
	case <-p.exited:
		if signal == syscall.SIGTERM && p.state.Error() != "exit status 0" {
			n.t.Errorf("%s stopped with %v", n.name, p.state)
		}
	case <-time.After(most):
		n.t.Errorf("%s did not end within %v of %s", n.name, most, signal)
		_ = p.cmd.Process.Kill()
		<-p.exited
	}
}

// pause suspends the daemon until resume, to simulate a hung machine. It waits until
// all threads have stopped, which can take a while under load.
func (n *node) pause() {
	n.t.Helper()
	n.signal(syscall.SIGSTOP)
	await(n.t, 10*time.Second, n.name+" is stopped", func() error {
		threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", n.pid()))
		for _, path := range threads {
			text, _ := os.ReadFile(path) // a thread may end
			// pid (name) state ...
			if _, state, ok := bytes.Cut(text, []byte(") ")); ok && !bytes.HasPrefix(state, []byte("T")) {
				return fmt.Errorf("%s: %s", path, text)
			}
		}
		return err
	})
}

func (n *node) resume() { n.signal(syscall.SIGCONT) }

func (n *node) signal(s syscall.Signal) {
	n.t.Helper()
	if err := n.running().cmd.Process.Signal(s); err != nil {
		n.t.Fatalf("%s to %s: %v", s, n.name, err)
	}
}
