package e2e

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/e2e/ledger"
	"github.com/covey-dev/covey/test/testenv"
)

// TestMapSurvivesItsNodeAndItsOwnDeath kills the only node that `covey map` was given, and then the
// command. The resumed command must print one result for each input, and those printed before must be
// from the same executions.
func TestMapSurvivesItsNodeAndItsOwnDeath(t *testing.T) {
	t.Parallel()
	inputs := testenv.Size(300, 100_000)
	c := newCluster(t, 3)
	c.deploy("work", wire.FunctionSpec{MemoryBytes: 64 << 20, Concurrency: 16})
	c.awaitHealthy(3, formTime)

	first := c.startMap(c.nodes[0])
	first.feed(inputs / 3)
	first.read(inputs / 6)
	c.nodes[0].kill()
	first.feed(inputs / 3)
	first.read(inputs / 2) // some of these were submitted after the kill
	first.checkMemory()
	check(t, first.cmd.Process.Kill())

	second := c.startMap(c.nodes[1])
	second.feed(inputs)
	second.read(inputs)
	second.checkMemory()
	check(t, second.stdin.Close())
	if second.stdout.Scan() {
		t.Errorf("a result too many: %s", second.stdout.Text())
	}
	check(t, second.cmd.Wait())
	for i, ran := range second.results {
		if !strings.HasPrefix(ran.RequestID, fmt.Sprintf("test-%06d-", i+1)) {
			t.Fatalf("line %d has the result of %s", i+1, ran.RequestID)
		}
		if i < len(first.results) && first.results[i].Name() != ran.Name() {
			t.Fatalf("line %d had finished as %+v, and ran again as %+v", i+1, first.results[i], ran)
		}
	}
}

func TestMapKeepsItsVersion(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	o := operator{t, c.nodes[0].dir}
	deploy := func(n int) {
		c.deploy("work", wire.FunctionSpec{MemoryBytes: 64 << 20, Env: map[string]string{"N": fmt.Sprint(n)}})
	}
	const note = `{"op":"note"}` + "\n"
	dir := folder(t, "one.jsonl", note, "two.jsonl", note+note, "other.jsonl", strings.Repeat(`{"op": "note"}`+"\n", 20))
	runsOn := func(version int, target, flags string) {
		t.Helper()
		out := o.do("map %s %s/other.jsonl -o json %s", target, dir, flags)
		if n := strings.Count(out, fmt.Sprintf(`"version":%d,"node"`, version)); n < 20 {
			t.Fatalf("map %s %s: %d of 20 results name version %d:\n%s", target, flags, n, version, out)
		}
	}
	deploy(1)
	o.do("map work %[1]s/one.jsonl --resume saved --out-dir %[1]s/out", dir)
	running := c.startMap(c.nodes[0])
	running.feed(1)
	running.read(1)
	deploy(2)
	running.feed(1)
	running.read(2)
	check(t, running.stdin.Close())
	check(t, running.cmd.Wait())
	if out := o.do("map work %s/two.jsonl --resume test -o json", dir); strings.Count(out, `"version":1,"node"`) != 2 || !strings.Contains(out, running.results[1].Instance) {
		t.Fatalf("after a deploy, the run had the results:\n%s", out)
	}

	runsOn(1, "work", "--resume test") // although no input is the same
	runsOn(2, "work:2", "--resume test")
	runsOn(2, "work", "--resume new")
	o.expect(false, "has the results of version 1", "map work %[1]s/one.jsonl --resume new --out-dir %[1]s/out", dir)
	runsOn(1, "work", "--resume saved --out-dir "+dir+"/out")
	o.do("alias set work split 1 --split 2=0.6")
	runsOn(2, "work:split", "")
	o.do("trigger create retries work:split --set async=true")
	runsOn(1, "work:1", "")

	o.do("function delete work --triggers --yes")
	deploy(3)
	o.expect(false, "without version 1", "map work %s/one.jsonl --resume test", dir)
	o.expect(false, "without version 1", "map work %[1]s/one.jsonl --resume saved --out-dir %[1]s/out", dir)
}

func TestWaitingCallerGetsNoResultOfAnotherPayload(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	o := operator{t, c.nodes[0].dir}
	o.do("deploy echo %s", builtExample("echo"))
	for _, flag := range []string{"--request-id", "--idempotency-key"} {
		for range 2 {
			o.expect(true, "1001", "invoke echo -d 1001 --async --wait %s same", flag)
		}
		o.expect(false, "belongs to an earlier call", "invoke echo -d 1002 --async --wait %s same", flag)
	}
}

// mapping is a running `covey map`. It cannot end before the test closes its input.
type mapping struct {
	t       testing.TB
	cmd     *exec.Cmd
	stdin   io.WriteCloser
	stdout  *bufio.Scanner
	feeders sync.WaitGroup
	writing sync.Mutex // keeps the lines of feeders apart
	results []ledger.Execution
}

func (c *cluster) startMap(through *node) *mapping {
	t := c.t
	m := &mapping{t: t, cmd: exec.Command(coveyBin, "map", "work", "--resume", "test", "--addr", through.api)}
	m.cmd.Env = append(environment(), "COVEY_TOKEN="+c.token)
	m.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	log, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	check(t, err)
	defer log.Close()
	m.cmd.Stderr = log
	m.stdin, err = m.cmd.StdinPipe()
	check(t, err)
	stdout, err := m.cmd.StdoutPipe()
	check(t, err)
	m.stdout = bufio.NewScanner(stdout)
	check(t, startProcess(m.cmd))
	hung := time.AfterFunc(testenv.Size(5*testenv.Timeout, time.Hour), func() { _ = m.cmd.Process.Kill() })
	t.Cleanup(func() {
		hung.Stop()
		_ = m.cmd.Process.Kill()
		_ = m.cmd.Wait()
		m.feeders.Wait()
		t.Logf("covey map through %s said:\n%s", through.name, tail(log.Name(), 1<<10))
	})
	return m
}

// feed writes n more inputs in the background.
func (m *mapping) feed(n int) { m.feedLines(strings.Repeat(`{"op":"note"}`+"\n", n)) }

func (m *mapping) feedLines(lines string) {
	m.feeders.Go(func() {
		m.writing.Lock()
		defer m.writing.Unlock()
		_, _ = io.WriteString(m.stdin, lines) // the test may kill the reader
	})
}

// read waits until the command has printed n results in all.
func (m *mapping) read(n int) {
	m.t.Helper()
	for len(m.results) < n {
		if !m.stdout.Scan() {
			m.t.Fatalf("the output ends after %d of %d results", len(m.results), n)
		}
		var ran ledger.Execution
		check(m.t, json.Unmarshal(m.stdout.Bytes(), &ran))
		m.results = append(m.results, ran)
	}
}

// checkMemory reads the peak from /proc, because a child's rusage includes that of its parent.
func (m *mapping) checkMemory() {
	m.t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", m.cmd.Process.Pid))
	check(m.t, err)
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	var kib int
	_, err = fmt.Sscan(peak, &kib)
	check(m.t, err)
	m.t.Logf("covey map has used up to %d MiB for %d results", kib>>10, len(m.results))
	if testenv.Soak() && kib > 100<<10 {
		m.t.Error("that is more than 100 MiB")
	}
}
