package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/e2e/ledger"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// TestLastNodeOfThreeServesAndRefusesChanges kills two of three voters. The survivor
// must serve all known functions and reject deploys for lack of a quorum.
func TestLastNodeOfThreeServesAndRefusesChanges(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	c.deploy("noted", wire.FunctionSpec{})
	v := c.deploy("never-called", wire.FunctionSpec{}) // the third replica fetches the code in the background
	c.awaitHealthy(3, formTime)
	leader := c.leader()
	last := c.others(leader)[0]
	cl := c.once(last)
	mustCall(t, cl, "noted", ledger.Order{Op: ledger.OpNote}, nil)
	nodetest.AwaitCode(t, v, last.dir)
	for _, n := range c.others(last) {
		n.kill()
	}
	lost := time.Now()
	// A call that the survivor forwards before it has seen a link close has an unknown outcome.
	// That closes the link, so it happens at most once for each dead node.
	links := len(c.others(last))
	for calls := append(slices.Repeat([]string{"noted"}, 20), "never-called"); len(calls) > 0; {
		ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
		_, err := call(ctx, c.client(last), calls[0], ledger.Order{Op: ledger.OpNote}, nil)
		cancel()
		switch _, unknown := errors.AsType[*client.UnknownOutcomeError](err); {
		case err == nil:
			calls = calls[1:]
		case unknown && links > 0:
			links--
		default:
			t.Fatalf("invoke %s: %v", calls[0], err)
		}
	}
	t.Logf("21 calls within %v of the loss", time.Since(lost))
	refusesChanges(t, c, last)
	if _, err := covey("status", "--addr", last.api, "--token-file", c.nodes[0].dir+"/admin.token"); err == nil || !strings.Contains(err.Error(), "no quorum") {
		t.Errorf("status says nothing of the quorum: %v", err)
	}
	// Restarting one voter restores the quorum without intervention.
	back := c.nodes[0]
	if back == last {
		back = c.nodes[1]
	}
	back.start()
	c.awaitQuorum(last)
	c.deploy("noted", wire.FunctionSpec{}, last)
}

// refusesChanges checks that a deploy fails promptly with a clear error.
func refusesChanges(t *testing.T, c *cluster, n *node) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	begun := time.Now()
	_, err := c.once(n).Deploy(ctx, "default", "noted", wire.DeployRequest{FunctionSpec: wire.FunctionSpec{
		Artifacts: []wire.Artifact{{OS: "linux", Arch: "amd64", Digest: "sha256:" + strings.Repeat("0", 64), Size: 1}},
	}})
	if p := problem(err); p == nil || p.Code != wire.CodeNoQuorum || !strings.Contains(p.Detail, "quorum") {
		t.Errorf("deploy without a quorum, after %v: %v", time.Since(begun).Round(time.Millisecond), err)
	}
	// Also deploy new code through the CLI, as a user would.
	program := filepath.Join(t.TempDir(), "new")
	text, err := os.ReadFile(functionBin)
	if err == nil {
		err = os.WriteFile(program, append(text, "new code"...), 0o700)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, code := range []string{functionBin, program} {
		begun := time.Now()
		_, err := covey("deploy", "noted", code, "--addr", n.api, "--token-file", c.nodes[0].dir+"/admin.token")
		if err == nil || !strings.Contains(err.Error(), "no_quorum") {
			t.Errorf("covey deploy without a quorum: %v", err)
		}
		t.Logf("covey deploy refused after %v: %v", time.Since(begun).Round(time.Millisecond), err)
	}
}

func (c *cluster) awaitQuorum(n *node) {
	c.t.Helper()
	await(c.t, 30*time.Second, "quorum at "+n.name, func() error {
		s, err := c.status(n)
		if err == nil && !s.Quorum {
			err = errors.New("no quorum")
		}
		return err
	})
}

// TestObserverRestartedWithoutQuorumServes restarts an observer on new addresses while
// there is no quorum. It must serve from its saved state.
func TestObserverRestartedWithoutQuorumServes(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 6)                                      // three voters, two standbys, one observer
	v := c.deploy("noted", wire.FunctionSpec{MinInstances: 6}) // one instance on each node
	var observer *node
	voters := map[string]bool{}
	await(t, formTime, "roles of six nodes", func() error {
		nodes, err := c.list(c.nodes[0])
		if err != nil {
			return err
		}
		count := map[string]int{}
		clear(voters)
		for _, n := range nodes {
			count[n.Role]++
			switch n.Role {
			case "voter":
				voters[n.ID] = true
			case "observer":
				for _, own := range c.nodes {
					if own.name == n.Name {
						observer = own
					}
				}
			}
		}
		if count["voter"] != 3 || count["standby"] != 2 || count["observer"] != 1 {
			return fmt.Errorf("roles %v", count)
		}
		return nil
	})
	nodetest.AwaitCode(t, v, observer.dir)
	index := func(n *node) uint64 {
		s, err := c.status(n)
		if err != nil {
			t.Fatal(err)
		}
		return s.Index
	}
	before := index(c.leader())
	await(t, 10*time.Second, "observer follows", func() error {
		if got := index(observer); got < before {
			return fmt.Errorf("at %d, leader at %d", got, before)
		}
		return nil
	})
	c.id(observer)
	for _, n := range c.others(observer) {
		n.kill()
	}
	observer.kill()
	observer.move()
	observer.start()
	reply := mustCall(t, c.client(observer), "noted", ledger.Order{Op: ledger.OpNote}, nil)
	if reply.Node != c.id(observer) {
		t.Errorf("ran on %s", reply.Node)
	}
	if got := index(observer); got < before {
		t.Errorf("restarted at index %d, knew %d", got, before)
	}
	if s, err := c.status(observer); err != nil || s.Quorum || s.Role != "observer" {
		t.Errorf("status %+v, %v", s, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	_, err := c.once(observer).PutAlias(ctx, "default", "noted", "x", wire.AliasChange{Version: 1}, 0)
	if !errors.Is(err, client.ErrUnavailable) {
		t.Errorf("a write without a quorum: %v", err)
	}
}

// A leader that was suspended during an election must not serve reads from its old
// state.
func TestResumedLeaderServesNoStaleRead(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	v1 := c.deploy("noted", wire.FunctionSpec{})
	c.awaitHealthy(3, formTime)
	rounds := 2
	if testenv.Soak() {
		rounds = 50
	}
	for range rounds {
		old := c.leader()
		old.pause()
		rest := c.client(c.others(old)...)
		var revision uint64
		await(t, 30*time.Second, "a new leader takes a write", func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			alias, err := rest.PutAlias(ctx, "default", "noted", "probe", wire.AliasChange{Version: v1.Number}, 0)
			if err == nil {
				revision = alias.Revision
			}
			return err
		})
		old.resume()
		// Every read must be fresh or fail, including the first.
		fresh := 0
		await(t, 30*time.Second, "fresh reads from "+old.name, func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			got, err := c.consistentRevision(ctx, old)
			if err != nil {
				return err
			}
			if got < revision {
				t.Fatalf("%s answered revision %d after %d was written", old.name, got, revision)
			}
			if fresh++; fresh < 5 {
				return errors.New("a few more")
			}
			return nil
		})
		c.awaitHealthy(3, 30*time.Second)
	}
}

// consistentRevision makes a consistent read of the revision of the alias "probe" of
// "noted" on one node.
func (c *cluster) consistentRevision(ctx context.Context, n *node) (uint64, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.api+"/v1/apps/default/functions/noted/aliases?consistent=true", nil)
	if err != nil {
		return 0, err
	}
	req.Header.Set("Authorization", "Bearer "+c.token)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	var aliases wire.List[wire.Alias]
	if resp.StatusCode != http.StatusOK {
		return 0, fmt.Errorf("read aliases: %s", resp.Status)
	}
	if err := json.NewDecoder(resp.Body).Decode(&aliases); err != nil {
		return 0, err
	}
	for _, a := range aliases.Items {
		if a.Name == "probe" {
			return a.Revision, nil
		}
	}
	return 0, nil // not there: revision 0 is older than any
}

// Frozen peers are the hard case, because their connections stay open.
func TestEveryWriteFailsWithoutQuorum(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	c.awaitHealthy(3, formTime)
	c.deploy("noted", wire.FunctionSpec{})
	cl := c.client(c.nodes[2])
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for _, kind := range []string{"queue", "table", "bucket"} {
		if _, err := cl.PutSource(ctx, "default", kind, "data", wire.SourceSpec{}, 0); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range c.nodes[:2] {
		n.pause()
		defer n.kill()
	}
	large := strings.Repeat("x", 200<<10)
	open := func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(large)), nil }
	send := func(text string) (any, error) {
		return cl.Publish(ctx, "default", "queue", "data", wire.Publication{Event: wire.Event{Text: text}})
	}
	var writes sync.WaitGroup
	for name, write := range map[string]func() (any, error){
		"event":       func() (any, error) { return send("x") },
		"large event": func() (any, error) { return send(large) },
		"item":        func() (any, error) { return cl.PutItem(ctx, "default", "data", "k", nil, client.ItemWrite{}) },
		"object": func() (any, error) {
			return nil, cl.PutObject(ctx, "default", "data", "k", "", open, int64(len(large)))
		},
		"async call": func() (any, error) {
			return cl.InvokeAsync(ctx, &client.Call{Function: "noted"}, client.AsyncOptions{})
		},
		"source":     func() (any, error) { return cl.PutSource(ctx, "default", "topic", "new", wire.SourceSpec{}, 0) },
		"join token": func() (any, error) { return cl.CreateJoinToken(ctx, wire.JoinTokenRequest{}) },
		"access key": func() (any, error) { return cl.CreateToken(ctx, wire.TokenRequest{Kind: wire.KindAWSKey}) },
	} {
		writes.Go(func() {
			start := time.Now()
			_, err := write()
			t.Logf("%s failed after %v: %v", name, time.Since(start).Round(time.Millisecond), err)
			if !errors.Is(err, client.ErrUnavailable) {
				t.Errorf("%s: %v, want ErrUnavailable", name, err)
			}
		})
	}
	writes.Wait()
}
