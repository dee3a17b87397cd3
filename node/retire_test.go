package node_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/node"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/plugintest/program"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// large returns a text that is too large for the Raft log, and differs for each name.
func large(name string) string { return name + strings.Repeat(".", 70<<10) }

// A node that says it is busy delays any other deletion, whether or not that is true.
func TestExpelDoesNotWaitForTheNode(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 2, func(cfg *node.Config) {
		if cfg.Name == "node-2" {
			cfg.ShutdownDelay = time.Hour
		}
	})
	cl := c.Client(c.Nodes[0])
	defer cl.Close()
	resp, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Get("http://" + c.Nodes[1].APIAddr().String() + "/readyz")
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close() // the node now waits for a load balancer
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	if err := cl.ExpelNode(ctx, "node-2", nil); err != nil {
		t.Error(err)
	}
	if err := c.Nodes[1].AwaitExit(); !errors.Is(err, cluster.ErrRemoved) {
		t.Errorf("the node ended with %v", err)
	}
}

func putObject(ctx context.Context, cl *client.Client, key string) error {
	open := func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(large(key))), nil }
	return cl.PutObject(ctx, "default", "files", key, "", open, int64(len(large(key))))
}

// storeObjects creates the bucket "files", and fills it.
func storeObjects(t *testing.T, cl *client.Client, keys ...string) {
	t.Helper()
	_, err := cl.PutSource(t.Context(), "default", "bucket", "files", wire.SourceSpec{}, 0)
	for _, key := range keys {
		err = errors.Join(err, putObject(t.Context(), cl, key))
	}
	if err != nil {
		t.Fatal(err)
	}
}

func readObjects(t *testing.T, cl *client.Client, keys ...string) {
	t.Helper()
	for _, key := range keys {
		var got bytes.Buffer
		if err := cl.GetObject(t.Context(), "default", "files", key, &got); err != nil || got.String() != large(key) {
			t.Fatalf("read %s: %d bytes, %v", key, got.Len(), err)
		}
	}
}

// awaitStatus polls until the status satisfies ok.
func awaitStatus(t *testing.T, cl *client.Client, what string, ok func(*wire.Status) bool) (s *wire.Status) {
	t.Helper()
	testenv.Eventually(t, what, func() (err error) {
		if s, err = cl.Status(t.Context()); err == nil && (s.Data == nil || !ok(s)) {
			err = fmt.Errorf("%+v with %v", *s, s.Data)
		}
		return err
	})
	return s
}

func running(c *nodetest.Cluster) []*nodetest.Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *nodetest.Node) bool { return !n.Running() })
}

// awaitHealthy waits until the running nodes have as many healthy voters as they should.
func awaitHealthy(t *testing.T, c *nodetest.Cluster) {
	t.Helper()
	up, voters := running(c), 1
	if len(up) >= 3 {
		voters = 3
	}
	cl := c.Client(up[0])
	defer cl.Close()
	awaitStatus(t, cl, "become healthy", func(s *wire.Status) bool {
		return s.Alive == len(up) && s.Voters == voters &&
			!slices.ContainsFunc(s.Groups, func(g wire.GroupStatus) bool { return g.Healthy != voters || g.Voters != voters })
	})
}

// roles are the parts that a node can play when it is deleted.
func roles() map[string]func(*nodetest.Node) bool {
	votes := func(n *nodetest.Node) bool {
		return n.Cluster().View().Member(n.Cluster().ID()).Role == clusterpb.Role_ROLE_VOTER
	}
	leadsControl := func(n *nodetest.Node) bool { return n.Cluster().Leader() == n.Cluster().ID() }
	leadsEvents := func(n *nodetest.Node) bool { return n.EventsLeader() == string(n.Cluster().ID()) }
	return map[string]func(*nodetest.Node) bool{
		"control leader": leadsControl,
		"events leader":  leadsEvents,
		"follower":       func(n *nodetest.Node) bool { return votes(n) && !leadsControl(n) && !leadsEvents(n) },
		"non-voter":      func(n *nodetest.Node) bool { return !votes(n) },
	}
}

// shrink deletes one node for each role in turn, from a cluster that then has one node left. It writes
// objects meanwhile, reads them all back, and returns the longest time without a successful write.
func shrink(t *testing.T, order []string, options ...func(*node.Config)) (pause time.Duration) {
	c := nodetest.Start(t, len(order)+1, options...)
	var keys []string
	for turn, role := range order {
		awaitHealthy(t, c)
		var victim *nodetest.Node
		testenv.Until(t, "find the "+role, func() bool {
			up := running(c)
			if role == "events leader" && len(up) > 2 {
				separateLeaders(t, up)
			}
			if i := slices.IndexFunc(up, roles()[role]); i >= 0 {
				victim = up[i]
			}
			return victim != nil
		})
		others := slices.DeleteFunc(running(c), func(n *nodetest.Node) bool { return n == victim })
		cl, through := c.Client(others...), c.Client([]*nodetest.Node{others[0], victim}[turn%2])
		if turn == 0 {
			keys = []string{"a", "b", "c", "d", "e", "f", "g", "h"}
			storeObjects(t, cl, keys...)
		}
		writing, stop := context.WithCancel(t.Context())
		var writer sync.WaitGroup
		writer.Go(func() {
			for n, last := 0, time.Now(); ; n++ {
				key := fmt.Sprint(turn, "-", n)
				if putObject(t.Context(), cl, key) == nil {
					keys, pause, last = append(keys, key), max(pause, time.Since(last)), time.Now()
					if writing.Err() != nil {
						return
					}
				}
				select {
				case <-t.Context().Done():
					return
				case <-time.After(100 * time.Millisecond):
				}
			}
		})
		t.Cleanup(writer.Wait)
		err := through.RemoveNode(t.Context(), victim.Config.Name, false, nil)
		if stop(); err != nil {
			t.Fatalf("delete the %s of %d nodes: %v", role, len(others)+1, err)
		}
		writer.Wait()
		if err := victim.AwaitExit(); !errors.Is(err, cluster.ErrRemoved) {
			t.Errorf("the deleted node ended with %v", err)
		}
		if s := awaitStatus(t, cl, "count", func(*wire.Status) bool { return true }); s.Data.Lost+s.Data.Unavailable > 0 {
			t.Errorf("after the %s of %d nodes: %v", role, len(others)+1, s.Data)
		}
		if len(others) == 1 {
			readObjects(t, cl, keys...)
		}
		cl.Close()
		through.Close()
	}
	return pause
}

// separateLeaders has the node that leads both groups give up the events group.
func separateLeaders(t *testing.T, up []*nodetest.Node) {
	for _, n := range up {
		if roles()["control leader"](n) && roles()["events leader"](n) {
			testenv.Poll(t, func() error {
				if !roles()["events leader"](n) {
					return nil
				}
				return errors.Join(errors.New("it leads both"), n.Events().Group().TransferLeadership(t.Context(), ""))
			})
		}
	}
}

func TestEachRoleCanBeDeleted(t *testing.T) {
	t.Parallel()
	t.Logf("writes paused for %v", shrink(t, []string{"non-voter", "follower", "events leader", "control leader"}))
}

// The table has each role at each size from five to two. Three nodes have no non-voter, and two no follower.
func TestSoakEachRoleCanBeDeletedAtEachSize(t *testing.T) {
	testenv.Slow(t)
	for _, order := range [][]string{
		{"control leader", "control leader", "control leader", "control leader"},
		{"events leader", "events leader", "events leader", "events leader"},
		{"follower", "follower", "follower", "non-voter"},
		{"non-voter", "non-voter", "follower", "non-voter"},
	} {
		t.Run(order[0], func(t *testing.T) {
			t.Parallel()
			pause := shrink(t, order, func(cfg *node.Config) { cfg.Fast = false })
			if t.Logf("writes paused for %v", pause); pause > 5*time.Second {
				t.Error("that is more than the 5 s that the operations guide promises")
			}
		})
	}
}

func TestDeletionWaitsForCallsAndBlobsAndCanBeCanceled(t *testing.T) {
	t.Parallel()
	entered, finish := make(chan struct{}), make(chan struct{})
	c := nodetest.Start(t, 1, func(cfg *node.Config) {
		cfg.BeforeHostCall = func(ctx context.Context, _ string, _ *plugins.HostCall) {
			close(entered)
			select {
			case <-finish:
			case <-ctx.Done():
			}
		}
	})
	old, cl := c.Nodes[0], c.Client()
	defer cl.Close()
	keys := strings.Split("abcdefghijklmnopqrst", "")
	storeObjects(t, cl, keys...)
	deploy(t, c, "f", "conformance", wire.FunctionSpec{TimeoutMS: 120_000})
	if err := cl.RemoveNode(t.Context(), "node-1", false, nil); !errors.Is(err, client.ErrConflict) {
		t.Errorf("delete the only node: %v", err)
	}
	called := make(chan error, 1)
	go func() {
		_, err := cl.Invoke(t.Context(), order("f", program.Input{Op: program.OpInvoke, Type: "f", Data: nested(t, program.Input{Op: program.OpEcho})}))
		called <- err
	}()
	<-entered
	next := c.Client(c.Add())
	defer next.Close()

	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	err := cl.RemoveNode(ctx, "node-1", false, func(r wire.Removal) {
		if r.Done || r.Progress == "waiting for running calls: 1 left" {
			interrupt()
		}
	})
	if !errors.Is(err, context.Canceled) {
		t.Fatalf("while a call runs: %v", err)
	}
	leaving := func(s *wire.Status) bool { return strings.Contains(fmt.Sprint(s.Warnings), "node-1 is being deleted") }
	awaitStatus(t, next, "report the deletion", leaving)
	resume := sync.OnceValue(func() error { return next.Drain(t.Context(), "node-1", false) })
	if err := cl.RemoveNode(t.Context(), "node-1", false, func(wire.Removal) { _ = resume() }); resume() != nil || !errors.Is(err, client.ErrConflict) {
		t.Fatalf("resume the node while the command runs: %v, %v", resume(), err)
	}
	awaitStatus(t, next, "cancel the deletion", func(s *wire.Status) bool { return !leaving(s) })

	// The only copy that would remain is damaged.
	awaitStatus(t, next, "copy the objects", func(s *wire.Status) bool { return s.Data.UnderReplicated == 0 })
	if path := blobPath(c.Nodes[1], digestOf("a")); errors.Join(os.Chmod(path, 0o600), testenv.FlipBit(path, 5, 0)) != nil {
		t.Fatal("cannot damage", path)
	}
	release := sync.OnceFunc(func() { close(finish) })
	if err := next.RemoveNode(t.Context(), "node-1", false, func(wire.Removal) { release() }); err != nil {
		t.Fatal(err)
	}
	if err := <-called; err != nil {
		t.Errorf("the call on the deleted node: %v", err)
	}
	if err := old.AwaitExit(); !errors.Is(err, cluster.ErrRemoved) {
		t.Errorf("the deleted node ended with %v", err)
	}
	readObjects(t, next, keys...)
	if err := next.RemoveNode(t.Context(), "node-1", false, nil); err != nil {
		t.Errorf("repeat the deletion: %v", err)
	}
	again, err := node.Start(t.Context(), old.Config)
	if err == nil {
		ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
		defer cancel()
		err = again.Run(ctx) // it had not applied its own removal
	}
	if !errors.Is(err, cluster.ErrRemoved) {
		t.Errorf("start the deleted node: %v", err)
	}
}
