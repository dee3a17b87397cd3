package e2e

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins/plugintest/program"
	"github.com/covey-dev/covey/test/durabletest"
	"github.com/covey-dev/covey/test/e2e/ledger"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// TestRollingRestart is the test below without a second build.
func TestRollingRestart(t *testing.T) {
	t.Parallel()
	workTogether(t, coveyBin)
}

func TestIntegrationOldAndNewNodesWorkTogether(t *testing.T) {
	testenv.Slow(t)
	previous := testenv.OtherBuild(t, "build-previous")
	t.Parallel()
	workTogether(t, previous)
}

func TestIntegrationUpgradeAndBack(t *testing.T) {
	testenv.Slow(t)
	testenv.Root(t)
	previous := testenv.OtherBuild(t, "build-previous")
	t.Parallel()
	c := newClusterOf(t, previous, previous, previous)
	c.deploy("noted", wire.FunctionSpec{Idempotent: true})
	c.deploy("once", wire.FunctionSpec{})
	c.deployDurable("order", wire.FunctionSpec{})
	c.awaitMayRestart()
	calls, writes, l := startLoad(c, 2, "noted", "once"), nodetest.StartWrites(t, c.client(), "store", 50*time.Millisecond), c.lambda(t)
	defer calls.finish()

	var waiting, timed []string
	// The previous build refuses to start if the cluster has begun to use a feature that it lacks.
	for _, bin := range []string{coveyBin, previous} {
		from := c.awaitMayRestart().Build
		for i, n := range c.nodes {
			waiting = append(waiting, l.start("order", fmt.Sprint("waiting-", len(waiting)), parked))
			for seconds := range int64(5) {
				timed = append(timed, l.start("order", fmt.Sprint("timed-", len(timed)), durabletest.Order{Before: "first", Seconds: seconds, After: "last"}))
			}
			if s := c.restartWith(n, bin); len(s.Builds[from]) != 2-i {
				t.Fatalf("after %s left %s, the builds are %v", n.name, from, s.Builds)
			}
			writes.Await(int32(20*len(waiting)), testenv.Timeout)
		}
	}

	made := calls.finish()
	for _, e := range made {
		if e.err != nil {
			t.Errorf("call %s of %s failed: %v; sent to %v", e.id, e.function, e.err, c.sentTo(e.id))
		}
	}
	check(t, writes.Stop())
	writes.ReadBack(testenv.Timeout)
	for _, arn := range waiting {
		check(t, l.Answer(l.bounded(), l.awaitSuspended(arn), "succeed", nil))
	}
	for _, arn := range append(waiting, timed...) {
		l.awaitStatus(arn, "SUCCEEDED", "1")
	}
	c.awaitAgreement()
	t.Logf("%d calls and %d executions", len(made), len(waiting)+len(timed))
}

func TestIntegrationFilledClusterUpgradesUnderLoad(t *testing.T) {
	testenv.Slow(t)
	testenv.Root(t)
	previous := testenv.OtherBuild(t, "build-previous")
	t.Parallel()
	c, ctx := newClusterOf(t, previous, previous, previous), t.Context()
	c.awaitMayRestart()
	cl := c.client()
	fill := func(name string, count int32) *nodetest.Writes {
		w := nodetest.StartWrites(t, cl, name, 0)
		w.Await(count, formTime)
		check(t, w.Stop())
		return w
	}
	replace := func(name string) *nodetest.Writes {
		for _, kind := range []string{"table", "bucket", "queue"} {
			check(t, cl.DeleteSource(ctx, "default", kind, name, false))
		}
		return fill(name, 5)
	}
	_, err := cl.PutSource(ctx, "default", "queue", "changes", wire.SourceSpec{}, 0)
	check(t, err)
	all := []*nodetest.Writes{fill("filled", 300)}
	_, err = cl.PutTrigger(ctx, "default", "copy", wire.TriggerSpec{Function: "queue/changes", Table: "filled", Start: "all", Paused: true}, 0)
	check(t, err)
	for _, n := range c.nodes {
		fill(n.name, 5)
	}

	load := nodetest.StartWrites(t, cl, "load", 50*time.Millisecond)
	for _, n := range c.nodes {
		c.restartWith(n, coveyBin)
		all = append(all, replace(n.name))
	}
	_, err = cl.ResumeTrigger(ctx, "default", "copy")
	check(t, err)
	await(t, formTime, "the old trigger delivers its backlog", func() error {
		backlog, err := cl.Backlog(ctx, "default")
		if err == nil && !slices.ContainsFunc(backlog.Queues, func(q wire.QueueStatus) bool { return q.Name == "changes" && q.Ready >= 300 }) {
			return fmt.Errorf("the queues are %+v", backlog.Queues)
		}
		return err
	})
	check(t, load.Stop())
	for _, w := range append(all, load) {
		w.ReadBack(testenv.Timeout)
	}
	c.awaitAgreement()
}

// newClusterOf starts a node for each binary.
func newClusterOf(t *testing.T, bins ...string) *cluster {
	t.Helper()
	testenv.Nodes(t, len(bins))
	c := &cluster{t: t}
	for i, bin := range bins {
		n := newNode(t, fmt.Sprint("node-", i+1))
		n.bin, c.nodes = bin, append(c.nodes, n)
		if i == 0 {
			n.start("--init")
			c.token = adminToken(t, n)
		} else {
			n.start("--join", c.joinToken())
		}
	}
	return c
}

// restartWith restarts a node with a binary, and returns the first status that allows the next restart.
func (c *cluster) restartWith(n *node, bin string) *wire.Status {
	c.t.Helper()
	n.stop()
	n.bin = bin
	n.start()
	return c.awaitMayRestart()
}

func (c *cluster) awaitMayRestart() (s *wire.Status) {
	c.t.Helper()
	await(c.t, formTime, "the next node may restart", func() (err error) {
		if s, err = c.status(c.nodes[0]); err == nil && !s.MayRestart {
			return errors.New(s.RestartBlocker)
		}
		return err
	})
	return s
}

// awaitAgreement waits until the voters of both groups have compared a state that is newer than the call, and found it equal.
func (c *cluster) awaitAgreement() {
	c.t.Helper()
	gauge := func(name, group string) float64 {
		_, rest, _ := strings.Cut(c.metricsText(), fmt.Sprintf("covey_group_%s{group=%q} ", name, group))
		var value float64
		_, err := fmt.Sscan(rest, &value)
		check(c.t, err)
		return value
	}
	applied := map[string]float64{"control": gauge("applied_index", "control"), "events": gauge("applied_index", "events")}
	writes := nodetest.StartWrites(c.t, c.client(), "last", 0) // an entry in each group
	writes.Await(1, testenv.Timeout)
	check(c.t, writes.Stop())
	for group, index := range applied {
		testenv.Until(c.t, "the replicas of the "+group+" group agree", func() bool { return gauge("agreed_index", group) > index })
	}
}

// workTogether replaces oldBin on one node after another under load, and sends every kind of call
// between old and new nodes.
func workTogether(t *testing.T, oldBin string) {
	c := newClusterOf(t, oldBin, oldBin, oldBin)
	conformance := filepath.Join(filepath.Dir(coveyBin), "conformance")
	nodetest.Deploy(t, c.client(), "buffered", conformance, wire.FunctionSpec{})
	nodetest.Deploy(t, c.client(), "streamed", conformance, wire.FunctionSpec{Env: map[string]string{program.EnvStream: "1"}})
	c.deploy("noted", wire.FunctionSpec{Idempotent: true})
	c.deploy("once", wire.FunctionSpec{})
	c.awaitHealthy(3, formTime)

	upgrade := func(n *node) {
		l := startLoad(c, 2, "noted", "once")
		defer l.finish()
		n.stop()
		n.bin = coveyBin
		n.start()
		c.awaitHealthy(3, 30*time.Second)
		for _, e := range l.finish() {
			if e.err != nil {
				t.Errorf("call %s of %s failed while %s was upgraded: %v; sent to %v", e.id, e.function, n.name, e.err, c.sentTo(e.id))
			}
		}
	}
	leader := c.leader()
	followers := c.others(leader)
	first, last := followers[0], followers[1]

	upgrade(first)
	c.only(first, func() { c.checkCalls(last, first) })
	c.only(last, func() { c.checkCalls(first, last) })
	c.checkTogether()
	// The calls that have failed on purpose may make the status critical.
	if out, err := run(oldBin, "status", "--addr", first.api, "--token-file", filepath.Join(c.nodes[0].dir, "admin.token")); !strings.Contains(out, "3 voters") {
		t.Errorf("the old command line against a new node: %v", err)
	}

	upgrade(leader)
	if v := c.deploy("noted", wire.FunctionSpec{Idempotent: true, Labels: map[string]string{"during": "upgrade"}}, last); v.Number != 2 {
		t.Errorf("the second deployment created version %d", v.Number)
	}

	upgrade(last)
	c.checkTogether()
}

// only drains all nodes but one while work runs.
func (c *cluster) only(n *node, work func()) {
	c.t.Helper()
	drain := func(on bool) {
		for _, other := range c.others(n) {
			if err := c.client().Drain(c.t.Context(), c.id(other), on); err != nil {
				c.t.Fatal(err)
			}
		}
	}
	drain(true)
	for _, entry := range c.up() {
		await(c.t, 15*time.Second, entry.name+" knows who drains", func() error {
			nodes, err := c.list(entry)
			for _, s := range nodes {
				if s.Draining == (s.ID == c.id(n)) {
					err = errors.Join(err, fmt.Errorf("%s: draining %v", s.Name, s.Draining))
				}
			}
			return err
		})
	}
	work()
	drain(false)
}

// checkCalls sends every kind of call through one node to a function that runs on
// another.
func (c *cluster) checkCalls(entry, target *node) {
	c.t.Helper()
	t, cl, way := c.t, c.once(entry), entry.name+" to "+target.name
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	order := func(function string, in program.Input) *client.Call {
		body, err := json.Marshal(in)
		if err != nil {
			t.Fatal(err)
		}
		return &client.Call{Function: function, Body: body}
	}

	sent := order("buffered", program.Input{Op: program.OpContext})
	sent.Trace, sent.Attributes = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01", map[string]string{"width": "200"}
	var reply *client.Reply
	await(t, 15*time.Second, "a call from "+way, func() (err error) { // placement follows the state a moment later
		reply, err = cl.Invoke(ctx, sent)
		if err == nil && reply.Node != c.id(target) {
			err = fmt.Errorf("ran on %s", reply.Node)
		}
		return err
	})
	var seen program.Seen
	if err := json.Unmarshal(reply.Body, &seen); err != nil {
		t.Fatalf("%s: %v", way, err)
	}
	if seen.Trace != sent.Trace || seen.Attributes["width"] != "200" || seen.Attempt != 1 || seen.RemainingMS <= 0 || seen.Node != c.id(target) {
		t.Errorf("%s: the function saw %+v", way, seen)
	}
	if !strings.Contains(reply.Timing, "run;dur=") {
		t.Errorf("%s: the caller saw %+v", way, reply)
	}

	const size = 1 << 20
	data := strings.Repeat("x", size)
	sum := sha256.Sum256([]byte(data))
	if reply, err := cl.Invoke(ctx, order("buffered", program.Input{Op: program.OpHash, Data: data})); err != nil ||
		!bytes.Contains(reply.Body, []byte(hex.EncodeToString(sum[:]))) {
		t.Errorf("%s: large event: %v", way, err)
	}
	if reply, err := cl.Invoke(ctx, order("buffered", program.Input{Op: program.OpProduce, N: size})); err != nil || len(reply.Body) != size {
		t.Errorf("%s: large answer: %v", way, err)
	}
	var out bytes.Buffer
	if _, err := cl.InvokeTo(ctx, order("streamed", program.Input{Op: program.OpStream, N: 500}), &out); err != nil ||
		strings.Count(out.String(), "\n") != 500 {
		t.Errorf("%s: stream of %d bytes: %v", way, out.Len(), err)
	}
	_, err := cl.Invoke(ctx, order("buffered", program.Input{Op: program.OpError, Type: "BadBird", Data: "no wings"}))
	if answer := problem(err); !errors.Is(err, client.ErrFunction) || answer.Problem.Error == nil || answer.Problem.Error.Type != "BadBird" {
		t.Errorf("%s: error of the function: %v", way, err)
	}
	if _, err = cl.Invoke(ctx, order("buffered", program.Input{Op: program.OpExit, N: 3})); !errors.Is(err, client.ErrFunction) {
		t.Errorf("%s: exit of the function: %v", way, err)
	}
	logged := order("buffered", program.Input{Op: program.OpLog, Data: "a line of mine"})
	logged.Logs = true
	if reply, err := cl.Invoke(ctx, logged); err != nil || !bytes.Contains(reply.Logs, []byte("a line of mine")) {
		t.Errorf("%s: log of the call: %v", way, err)
	}
	hosted := order("buffered", program.Input{Op: program.OpInvoke, Type: "noted", Data: `{"op":"` + ledger.OpNote + `"}`})
	if _, err := cl.Invoke(ctx, hosted); err != nil {
		t.Errorf("%s: call by the function: %v", way, err)
	}
	short, cancelShort := context.WithTimeout(ctx, 300*time.Millisecond)
	defer cancelShort()
	if _, err := cl.Invoke(short, order("buffered", program.Input{Op: program.OpHang})); err == nil {
		t.Errorf("%s: a call that hangs succeeded", way)
	}
}

// checkTogether asks every node about all of them.
func (c *cluster) checkTogether() {
	c.t.Helper()
	for _, n := range c.up() {
		await(c.t, 15*time.Second, n.name+" knows the others", func() error {
			nodes, err := c.list(n)
			if err == nil && len(nodes) != len(c.nodes) {
				err = fmt.Errorf("%d nodes", len(nodes))
			}
			for _, s := range nodes {
				if s.Error != "" || !s.Alive || s.Index == 0 {
					err = errors.Join(err, fmt.Errorf("%s: alive %v, index %d, %s", s.Name, s.Alive, s.Index, s.Error))
				}
			}
			return err
		})
		report, err := c.client(n).Usage(c.t.Context(), wire.UsageQuery{})
		if err != nil || len(report.Missing) > 0 || len(report.Rows) == 0 {
			c.t.Errorf("usage through %s: %+v, %v", n.name, report, err)
		}
		var lines int
		for _, err := range c.client(n).Logs(c.t.Context(), wire.LogQuery{App: "default", Function: "noted"}) {
			if err != nil {
				c.t.Errorf("logs through %s: %v", n.name, err)
			}
			lines++
		}
		if lines == 0 {
			c.t.Errorf("no logs through %s", n.name)
		}
		if _, err := c.client(n).Backup(c.t.Context(), io.Discard); err != nil {
			c.t.Errorf("backup through %s: %v", n.name, err)
		}
	}
}
