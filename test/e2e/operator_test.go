package e2e

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/e2e/ledger"
)

func TestRootOnAnyNodeCanAdministerTheCluster(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	c.awaitHealthy(3, formTime)
	n := c.nodes[2]
	if args, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", n.pid())); err != nil || !strings.Contains(string(args), "--join\x00***") {
		t.Errorf("the process list shows %q, %v", args, err)
	}
	tokens, err := c.client(n).Tokens(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, token := range tokens {
		if token.Kind == wire.KindAPI && !errors.Is(c.client(n).RevokeToken(t.Context(), token.ID), client.ErrConflict) {
			t.Fatal("the last admin token was revoked")
		}
	}
	c.covey("token", "create", "--scope", "admin", "--data-dir", n.dir)
	c.covey("node", "drain", c.nodes[1].name, "--data-dir", n.dir)
	await(t, formTime, "the drained node is healthy", func() error {
		if out := c.covey("node", "list", "--data-dir", n.dir); !strings.Contains(out, "draining") {
			return errors.New(out)
		}
		_, err := covey("doctor", "--data-dir", n.dir)
		return err
	})

	// A node that restarts alone cannot know which tokens were revoked in the meantime.
	for _, n := range c.nodes {
		n.kill()
	}
	n.start()
	if _, err := c.once(n).Tokens(t.Context()); !errors.Is(err, client.ErrUnavailable) {
		t.Errorf("a node that is cut off answered %v", err)
	}
	c.covey("token", "list", "--data-dir", n.dir)
	if out, err := covey("doctor", "--data-dir", n.dir); err == nil || !strings.Contains(out, "UDP "+c.nodes[0].gossip) {
		t.Errorf("doctor: %v\n%s", err, out)
	}
}

func TestStoppingNodeServesUntilLoadBalancersNotice(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, 1, func(int) []string { return []string{"--shutdown-delay", "1h"} })
	n := c.nodes[0]
	c.deploy("noted", wire.FunctionSpec{})
	for _, s := range []syscall.Signal{syscall.SIGHUP, syscall.SIGPIPE, syscall.SIGQUIT, syscall.SIGUSR1} {
		n.signal(s)
	}
	n.awaitReady(n.running())
	n.signal(syscall.SIGTERM)
	await(t, 10*time.Second, "the readiness check fails", func() error {
		if get("http://"+n.api+"/readyz") == nil {
			return errors.New("still ready")
		}
		return nil
	})
	mustCall(t, c.once(n), "noted", ledger.Order{Op: ledger.OpNote}, nil)
}
