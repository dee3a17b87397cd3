package auth

import (
	"errors"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/internal/permission"
)

func TestOnlyPresignedURLsOutliveAnInstance(t *testing.T) {
	t.Parallel()
	c := statetest.New(t)
	c.Deploy("shop", "f", &clusterpb.VersionConfig{})
	c.Deploy("bank", "f", &clusterpb.VersionConfig{})
	keys := NewFunctionKeys(&Guard{View: c.View})
	keys.SetRoot([]byte("root"))
	caller := Caller{Version: state.VersionKey{App: "shop", Function: "f", Number: 1}, Depth: 3}
	caller.Nonce = c.View().Version(caller.Version).Nonce
	id, secret, release := keys.Issue(func() Caller { return caller })
	if who, got, err := keys.find(id, false); err != nil || got != secret || who.Function.Depth != caller.Depth || who.Sees("bank") {
		t.Errorf("while it runs: %+v, %v", who, err)
	}
	release()
	if _, _, err := keys.find(id, false); !errors.Is(err, ErrUnknownKey) {
		t.Errorf("a request after its exit: %v", err)
	}
	if who, got, err := keys.find(id, true); err != nil || got != secret || who.Function.Version != caller.Version {
		t.Errorf("a URL after its exit: %+v, %v", who, err)
	}
	if _, got, _ := keys.find(strings.Replace(id, "shop", "bank", 1), true); got == secret {
		t.Error("the secret is valid for another app")
	}
}

func TestKeyFromBeforeTheCommitWorksOnlyForItsOwnDeploy(t *testing.T) {
	t.Parallel()
	before, after := statetest.New(t), statetest.New(t)
	after.Deploy("shop", "f", &clusterpb.VersionConfig{})
	version := after.View().Version(state.VersionKey{App: "shop", Function: "f", Number: 1})
	here, elsewhere := NewFunctionKeys(&Guard{View: before.View}), NewFunctionKeys(&Guard{View: after.View})
	here.SetRoot([]byte("root"))
	elsewhere.SetRoot([]byte("root"))
	for nonce, valid := range map[uint64]bool{version.Nonce: true, version.Nonce + 1: false} {
		id, secret, _ := here.Issue(func() Caller { return Caller{Version: version.Key, Nonce: nonce} })
		if _, got, err := elsewhere.find(id, true); err != nil || (got == secret) != valid {
			t.Errorf("the URL is valid: %v, want %v: %v", got == secret, valid, err)
		}
	}
}

func TestStaleNodeRefusesTheURLsAndGrantsOfFunctions(t *testing.T) {
	t.Parallel()
	c := statetest.New(t)
	c.Deploy("shop", "f", &clusterpb.VersionConfig{})
	guard := &Guard{View: c.View, Stale: func() error { return errors.New("stuck") }}
	keys := NewFunctionKeys(guard)
	keys.SetRoot([]byte("root"))
	caller := Caller{Version: state.VersionKey{App: "shop", Function: "f", Number: 1}}
	id, _, release := keys.Issue(func() Caller { return caller })
	if _, _, err := keys.find(id, false); err != nil {
		t.Errorf("a running instance: %v", err)
	}
	release()
	if _, _, err := keys.find(id, true); !errors.Is(err, ErrStale) {
		t.Errorf("a URL: %v", err)
	}
	for app, refused := range map[string]bool{"shop": false, "bank": true} {
		err := guard.Check(caller, permission.Request{Kind: "queue", App: app, Name: "q", Action: permission.Describe})
		if errors.Is(err, ErrStale) != refused {
			t.Errorf("a queue of %s: %v", app, err)
		}
	}
}
