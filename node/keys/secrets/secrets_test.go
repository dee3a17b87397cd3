package secrets

import (
	"context"
	"errors"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/auth"
)

// clearVault stores values as they are, and fails with err.
type clearVault struct{ err error }

func (v clearVault) Seal(_ context.Context, _ string, b []byte) ([]byte, error) { return b, v.err }
func (v clearVault) Open(_ context.Context, _ string, b []byte) ([]byte, error) { return b, v.err }

func newStore(t *testing.T) (*Store, *statetest.Cluster, *state.Version) {
	c := statetest.New(t)
	c.Node("a")
	for _, name := range []string{"USED", "OTHER"} {
		c.Do(state.Put(&clusterpb.Secret{App: "shop", Name: name, Sealed: []byte("first")}))
	}
	c.Deploy("shop", "f", &clusterpb.VersionConfig{Secrets: []string{"USED"}})
	return &Store{View: c.View, Vault: clearVault{}}, c, c.View().Function("shop", "f").Newest()
}

func TestANodeKeepsExactlyTheValuesThatItNeeds(t *testing.T) {
	t.Parallel()
	s, _, version := newStore(t)
	_, err := s.Value(t.Context(), "shop", "OTHER")
	if err := errors.Join(err, s.Prefetch(t.Context(), "a")); err != nil {
		t.Fatal(err)
	}
	s.Vault = clearVault{errdefs.ErrNoQuorum}
	if got, err := s.Open(t.Context(), version, Needs{All: true}); err != nil || got.Env["USED"] != "first" {
		t.Errorf("without a voter, got %v, %v", got, err)
	}
	if _, err := s.Value(t.Context(), "shop", "OTHER"); err == nil {
		t.Error("a value that no function needs is still in memory")
	}
}

func TestAVariableFollowsItsSecretWhileThatIsText(t *testing.T) {
	t.Parallel()
	s, c, version := newStore(t)
	for value, want := range map[string]error{"second": nil, "third": nil, "a\x00b": ErrUnusable, "\xff": ErrUnusable} {
		c.Do(state.Put(&clusterpb.Secret{App: "shop", Name: "USED", Sealed: []byte(value)}))
		got, err := s.Open(t.Context(), version, Needs{All: true})
		if !errors.Is(err, want) || err == nil && got.Env["USED"] != value {
			t.Errorf("%q: got %v, %v", value, got, err)
		}
	}
}

func TestOnlyAFunctionThatNamesASecretReadsIt(t *testing.T) {
	t.Parallel()
	s, _, version := newStore(t)
	function := auth.Principal{App: "shop", Function: &auth.Caller{Config: version.Config}}
	for name, want := range map[string]error{"USED": nil, "OTHER": auth.ErrDenied} {
		if _, _, err := s.Read(t.Context(), function, name); !errors.Is(err, want) {
			t.Errorf("%s: got %v", name, err)
		}
	}
	if _, _, err := s.Read(t.Context(), auth.Principal{App: "shop"}, "USED"); !errors.Is(err, auth.ErrDenied) {
		t.Errorf("a token got %v", err)
	}
}
