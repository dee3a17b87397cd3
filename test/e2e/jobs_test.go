package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/e2e/ledger"
	"github.com/covey-dev/covey/test/testenv"
)

// jobTime is a hang detector. Some waits include a lease of 40 s and several elections.
const jobTime = 5 * time.Minute

func TestJobRunsOnceLocally(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "run"), []byte("#!/bin/sh\necho worked\nexit $(cat)\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	args := []string{"run", dir, "--runtime", "exec", "--command", "./run", "--set=job=true", "--once", "-d"}
	if out, err := covey(append(args, "0")...); err != nil || !strings.Contains(out, "worked") {
		t.Errorf("got %q, %v", out, err)
	}
	if _, err := covey(append(args, "3")...); !strings.Contains(fmt.Sprint(err), "failed (attempts: 1)") {
		t.Errorf("with exit status 3: got %v", err)
	}
}

// jobCluster has three nodes and the job "work", which runs on those with the label jobs=yes.
type jobCluster struct{ *cluster }

func newJobCluster(t *testing.T, labels ...string) jobCluster {
	c := jobCluster{newClusterWith(t, 3, func(i int) []string { return []string{"--node-label", "jobs=" + labels[i], "--drain-timeout", "1h"} })}
	c.awaitWhole()
	c.deployJob("first")
	return c
}

func (c jobCluster) deployJob(description string) {
	c.deploy("work", wire.FunctionSpec{
		Job: true, TimeoutMS: 24 * 3600 * 1000, MemoryBytes: 64 << 20,
		NodeSelector: map[string]string{"jobs": "yes"}, Description: description,
	}, c.up()...)
}

// awaitWhole waits until both groups have three healthy voters, and returns their leaders.
func (c jobCluster) awaitWhole() map[string]*node {
	c.t.Helper()
	leaders := map[string]*node{}
	testenv.Within(c.t, jobTime, "both groups are whole", func() error {
		s, err := c.status(c.nodes[0])
		if err != nil {
			return err
		}
		for _, g := range s.Groups {
			if leaders[g.Name] = c.byID(g.Leader); g.Healthy != 3 || leaders[g.Name] == nil {
				return fmt.Errorf("%+v", g)
			}
		}
		return nil
	})
	return leaders
}

func (c jobCluster) byID(id string) *node {
	for _, n := range c.nodes {
		if c.id(n) == id {
			return n
		}
	}
	return nil
}

// submit starts a job. The request ID makes it safe to repeat.
func (c jobCluster) submit(id string, order ledger.Order) {
	body, _ := json.Marshal(order)
	cl := c.client(c.up()...)
	testenv.Within(c.t, jobTime, "the job is accepted", func() error {
		_, err := cl.InvokeAsync(c.t.Context(), &client.Call{Function: "work", RequestID: id, Body: body}, client.AsyncOptions{})
		return err
	})
}

func (c jobCluster) awaitStatus(id, status string) (in *wire.Invocation) {
	c.t.Helper()
	cl := c.client(c.up()...)
	testenv.Within(c.t, jobTime, id+" is "+status, func() (err error) {
		if in, err = cl.Invocation(c.t.Context(), "", id); err == nil && in.Status != status {
			err = fmt.Errorf("%+v", in)
		}
		return err
	})
	return in
}

// executions waits until the logs of the running nodes show at least n executions of a job.
func (c jobCluster) executions(id string, n int) (all []ledger.Execution) {
	c.t.Helper()
	cl := c.client(c.up()...)
	testenv.Within(c.t, jobTime, fmt.Sprintf("execution %d of %s", n, id), func() error {
		all = nil
		for line, err := range cl.Logs(c.t.Context(), wire.LogQuery{App: "default", Function: "work", RequestID: id}) {
			if err != nil {
				return err
			}
			var e ledger.Execution
			if text, ok := strings.CutPrefix(line.Text, ledger.LinePrefix); ok && json.NewDecoder(strings.NewReader(text)).Decode(&e) == nil {
				all = append(all, e)
			}
		}
		if len(all) < n {
			return fmt.Errorf("got %+v", all)
		}
		return nil
	})
	return all
}

// home returns the private directory of an execution's instance, or "" once the node has
// ended its processes.
func (c jobCluster) home(e ledger.Execution) string {
	for _, dir := range c.byID(e.Node).instanceDirs() {
		if text, _ := os.ReadFile(filepath.Join(dir, ledger.File)); strings.Contains(string(text), e.Instance) {
			return dir
		}
	}
	return ""
}

// release lets an execution of OpHold return.
func (c jobCluster) release(e ledger.Execution) {
	c.t.Helper()
	home := c.home(e)
	if home == "" {
		c.t.Fatalf("the instance of %+v is gone", e)
	}
	if err := os.WriteFile(filepath.Join(home, ledger.ReleaseFile), nil, 0o644); err != nil {
		c.t.Fatal(err)
	}
}

func (c jobCluster) awaitKilled(e ledger.Execution) {
	c.t.Helper()
	testenv.Within(c.t, jobTime, "the job's process is gone", func() error {
		if home := c.home(e); home != "" {
			return errors.New(home)
		}
		return nil
	})
}

// TestJobFinishesOnceThroughLeaderChanges runs for 45 minutes in a soak run.
func TestJobFinishesOnceThroughLeaderChanges(t *testing.T) {
	t.Parallel()
	length := testenv.Size(0, 45*time.Minute)
	c := newJobCluster(t, "no", "no", "yes")
	worker := c.nodes[2]
	op := operator{t, worker.dir}
	// A draining node gives up both leaderships, and gets no jobs.
	op.do("node drain %s", worker.name)
	c.submit("queued", ledger.Order{Op: ledger.OpNote})
	op.do("invocation cancel queued")
	c.submit("long", ledger.Order{Op: ledger.OpHold})
	op.do("node resume %s", worker.name)
	first := c.executions("long", 1)[0]
	op.expect(false, "still runs long of default/work", "node drain %s --deadline 1ms", worker.name)
	c.deployJob("second")

	for i, group := range []string{"events", "control"} {
		time.Sleep(time.Until(first.Began.Add(time.Duration(i+1) * length / 3))) // sleeps only in a soak run
		var leader *node
		testenv.Within(t, jobTime, "another node leads", func() error {
			if leader = c.awaitWhole()[group]; leader == worker {
				return errors.New("the draining node leads")
			}
			return nil
		})
		leader.kill()
		c.awaitStatus("long", wire.InvocationRunning)
		c.leader()
		leader.start()
		t.Logf("replaced the %s leader %v into the job", group, time.Since(first.Began).Round(time.Second))
	}
	c.awaitWhole()
	time.Sleep(time.Until(first.Began.Add(length))) // sleeps only in a soak run
	// If the worker won an election, it hands over. The next leader must first hear of the lease.
	testenv.Within(t, jobTime, "the job is listed", func() error {
		out, err := covey("invocation", "list", "--jobs", "--running", "--data-dir", worker.dir)
		if err == nil && !strings.Contains(out, "long") {
			err = errors.New(out)
		}
		return err
	})

	drained := make(chan error, 1)
	go func() {
		_, err := covey("node", "drain", worker.name, "--data-dir", worker.dir)
		drained <- err
	}()
	c.release(first)
	in := c.awaitStatus("long", wire.InvocationSucceeded)
	if err := <-drained; err != nil {
		t.Error(err)
	}
	if all := c.executions("long", 1); len(all) != 1 || in.Attempts != 1 || in.Version != 1 || in.ExitCode == nil || *in.ExitCode != 0 || time.Duration(in.Took) < length {
		t.Errorf("status %+v after the executions %+v", in, all)
	}
	c.awaitStatus("queued", wire.InvocationCancelled)
	t.Logf("the job ran for %v", in.Took)
}

func TestJobOutlivesItsNode(t *testing.T) {
	t.Parallel()
	c := newJobCluster(t, "yes", "yes", "yes")
	c.submit("moved", ledger.Order{Op: ledger.OpHold})
	first := c.executions("moved", 1)[0]
	dead := c.byID(first.Node)
	dead.kill()
	second := c.executions("moved", 1)[0] // the dead node's log is out of reach
	if second.Node == first.Node {
		t.Fatalf("the job ran on the dead node: %+v", second)
	}

	// A shutdown waits for the job, while another node answers for it.
	dead.start()
	c.awaitWhole()
	stopping := c.byID(second.Node)
	stopping.signal(syscall.SIGTERM)
	testenv.Within(t, jobTime, "the node names the job", func() error {
		if text := string(tail(stopping.log, 1<<20)); !strings.Contains(text, "default/work moved") {
			return errors.New("not in its log")
		}
		return nil
	})
	c.release(second)
	<-stopping.running().exited
	stopping.proc = nil
	if in := c.awaitStatus("moved", wire.InvocationSucceeded); in.Node != second.Node {
		t.Errorf("got %+v, want the result of %+v", in, second)
	}
}

func TestCutOffNodeStopsItsJob(t *testing.T) {
	t.Parallel()
	c := newJobCluster(t, "yes", "yes", "yes")
	// This job ignores cancellation.
	c.submit("stubborn", ledger.Order{Op: ledger.OpStay, HoldMS: time.Hour.Milliseconds()})
	first := c.executions("stubborn", 1)[0]
	if c.home(first) == "" {
		t.Fatal("cannot see the job's process")
	}
	others := c.others(c.byID(first.Node))
	for _, n := range others {
		n.pause()
	}
	c.awaitKilled(first)
	for _, n := range others {
		n.resume()
	}
	all := c.executions("stubborn", 2)
	second := all[slices.IndexFunc(all, func(e ledger.Execution) bool { return e.Instance != first.Instance })]
	c.awaitStatus("stubborn", wire.InvocationRunning)
	operator{t, c.others(c.byID(second.Node))[0].dir}.do("invocation cancel stubborn")
	c.awaitStatus("stubborn", wire.InvocationCancelled)
	c.awaitKilled(second)
}

func TestIntegrationJobsOfEveryRuntimeAndTrigger(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Program(t, "/usr/bin/python3")
	testenv.Program(t, "/usr/bin/node")
	c := jobCluster{newCluster(t, 1)}
	op := operator{t, c.nodes[0].dir}
	const once = "job: true\ntimeout: 24h\ntriggers:\n  once:\n    async: true\n    attempts: 1\n"
	for name, files := range map[string][]string{
		"exec":   {"covey.yaml", once + "runtime: exec\ncommand: ./run", "run", "#!/bin/sh\nexit 3"},
		"python": {"covey.yaml", once + "runtime: python\nhandler: f.h", "f.py", "import os\ndef h(e, c): os._exit(3)"},
		"nodejs": {"covey.yaml", once + "runtime: nodejs\nhandler: f.h", "f.js", "exports.h = async () => process.exit(3)"},
		"lambda": {"covey.yaml", once + "runtime: lambda", "bootstrap", `#!/usr/bin/python3
import os, urllib.request
urllib.request.urlopen("http://%s/2018-06-01/runtime/invocation/next" % os.environ["AWS_LAMBDA_RUNTIME_API"])
os._exit(3)`},
	} {
		files[1] = strings.Replace(files[1], "once:", name+":", 1)
		op.do("deploy %s %s", name, folder(t, files...))
		op.do("invoke %[1]s -d {} --request-id %[1]s", name)
		if in := c.awaitStatus(name, wire.InvocationFailed); in.ExitCode == nil || *in.ExitCode != 3 {
			t.Errorf("%s: got %+v, want exit code 3", name, in)
		}
	}

	dir := folder(t, "run", "#!/bin/sh\necho started $COVEY_REQUEST_ID\nexec sleep 3600")
	op.expect(false, "job: true", "deploy slow %s --runtime exec --command ./run --timeout 45m", dir)
	op.do("deploy slow %s --runtime exec --command ./run --timeout 45m --set job=true", dir)
	cl := c.client()
	if _, err := cl.Invoke(t.Context(), &client.Call{Function: "slow"}); err == nil || problem(err).Code != wire.CodeAsyncOnly {
		t.Errorf("a synchronous call returned %v", err)
	}
	_, err := cl.PutSource(t.Context(), "default", "topic", "news", wire.SourceSpec{}, 0)
	for name, spec := range map[string]wire.TriggerSpec{"a": {Topic: "news"}, "b": {Topic: "news"}, "web": {Route: "POST /start", Auth: "public"}} {
		spec.Function = "slow"
		_, put := cl.PutTrigger(t.Context(), "default", name, spec, 0)
		err = errors.Join(err, put)
	}
	_, published := cl.Publish(t.Context(), "default", "topic", "news", wire.Publication{Event: wire.Event{ID: "event", Text: "{}"}})
	resp, posted := http.Post("http://"+c.nodes[0].api+"/app/default/start", "text/plain", nil)
	if err := errors.Join(err, published, posted); err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var routed wire.Accepted
	if body, _ := io.ReadAll(resp.Body); resp.StatusCode != http.StatusAccepted || json.Unmarshal(body, &routed) != nil {
		t.Fatalf("the route answered %s: %s", resp.Status, body)
	}
	for _, id := range []string{"event@a", "event@b", routed.ID} {
		testenv.Within(t, jobTime, "the output of "+id, func() error {
			if out := op.do("logs --request-id %s", id); !strings.Contains(out, "started "+id) {
				return errors.New(out)
			}
			return nil
		})
		op.expect(true, id, "invocation list slow --running")
		op.do("invocation cancel %s", id)
		c.awaitStatus(id, wire.InvocationCancelled)
	}
}
