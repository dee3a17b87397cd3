package e2e

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins/plugintest/program"
	"github.com/covey-dev/covey/test/e2e/ledger"
	"github.com/covey-dev/covey/test/nodetest"
)

// TestRollingUpgrade replaces the binary on one node after another under load. No call may
// fail, and old and new nodes must work together. COVEY_UPGRADE_FROM is the absolute path
// of the binary to start with; by default the test upgrades the current one to itself.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	oldBin := cmp.Or(os.Getenv("COVEY_UPGRADE_FROM"), coveyBin)
	c := &cluster{t: t}
	for i := range 3 {
		n := newNode(t, fmt.Sprint("node-", i+1))
		n.bin, c.nodes = oldBin, append(c.nodes, n)
		if i == 0 {
			n.start("--init")
			c.token = adminToken(t, n)
		} else {
			n.start("--join", c.joinToken())
		}
	}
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
