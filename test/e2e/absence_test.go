package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
)

func TestEphemeralNodeIsNotMissedAndComesBack(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	c.awaitHealthy(3, formTime)
	admin := c.client()
	tokenFile := filepath.Join(t.TempDir(), "join.token")
	writeToken := func() {
		t.Helper()
		join, err := admin.CreateJoinToken(t.Context(), wire.JoinTokenRequest{Ephemeral: true, Uses: 1})
		if err == nil {
			err = os.WriteFile(tokenFile, []byte(join.Token), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	writeToken()
	rented := newNode(t, "rented")
	// awaitBack returns the ID of the machine, once that differs from an earlier one.
	awaitBack := func(earlier string) (id string) {
		t.Helper()
		await(t, formTime, "the machine has joined", func() error {
			s, err := c.status(rented)
			if err != nil {
				return err
			} else if s.Node == earlier || s.Role != wire.RoleEphemeral || s.Ephemeral != 1 {
				return fmt.Errorf("it is %s, with role %s", s.Node, s.Role)
			}
			id = s.Node
			return nil
		})
		return id
	}
	rented.start("--join", "@"+tokenFile)
	first := awaitBack("")
	rented.stop()
	rented.start("--join", "@"+tokenFile)
	second := awaitBack(first)

	rented.pause()
	await(t, formTime, "it is away, and that is no fault", func() error {
		for _, n := range c.nodes {
			s, err := c.status(n)
			if err != nil {
				return err
			}
			critical := slices.ContainsFunc(s.Problems, func(p wire.Alert) bool { return p.Severity == wire.Critical })
			noted := strings.Contains(strings.Join(s.Notes, "\n"), rented.name)
			if critical || !noted || !s.MayRestart || s.FaultTolerance != 1 || s.Alive != 3 {
				return fmt.Errorf("%s has the status %+v", n.name, s)
			}
		}
		return nil
	})
	c.deploy("ledger", wire.FunctionSpec{})
	// The end of a rotation needs every member, so it removes the absent one.
	for _, finish := range []bool{false, true} {
		if _, err := admin.RotateCA(t.Context(), wire.CARotationRequest{Finish: finish}); err != nil {
			t.Fatalf("rotate the CA, finish %v: %v", finish, err)
		}
	}
	if nodes, err := c.list(c.nodes[0]); err != nil || len(nodes) != 3 {
		t.Fatalf("nodes: %+v, %v", nodes, err)
	}
	writeToken() // the first one names the old CA
	rented.resume()
	awaitBack(second)
}
