package state_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/internal/runtimeinfo"
)

// twoVersions returns a state in which version 2 of shop/web is live.
func twoVersions(t *testing.T, single bool) *statetest.Cluster {
	c := statetest.New(t)
	for range 2 {
		c.Deploy("shop", "web", &clusterpb.VersionConfig{Runtime: runtimeinfo.Workerd, SingleVersion: single, StateBucket: "web-state"})
	}
	return c
}

func webAlias(a *clusterpb.Alias) *clusterpb.Command {
	return &clusterpb.Command{Op: &clusterpb.Command_PutAlias{PutAlias: &clusterpb.PutAlias{App: "shop", Function: "web", Alias: a}}}
}

func TestSingleVersionRefusesWhatNeedsTwoVersions(t *testing.T) {
	t.Parallel()
	for _, single := range []bool{false, true} {
		view := twoVersions(t, single).View()
		config := view.Function("shop", "web").Newest().Config
		for want, cmd := range map[string]*clusterpb.Command{
			"another alias": webAlias(&clusterpb.Alias{Name: "previous", Version: 2}),
			"split":         webAlias(&clusterpb.Alias{Name: "live", Version: 1, Other: 2, OtherWeight: 0.1}),
			"split its": {Op: &clusterpb.Command_CommitRelease{CommitRelease: &clusterpb.CommitRelease{
				Release: &clusterpb.Release{App: "shop"}, Versions: []*clusterpb.LiveVersion{{Function: "web", Version: 1, Other: 2}},
			}}},
			"--keep-live": {Op: &clusterpb.Command_Deploy{Deploy: &clusterpb.Deploy{App: "shop", Name: "web", Config: config, KeepLive: true}}},
			"trigger on :2": {Op: &clusterpb.Command_Put{Put: &clusterpb.Put{Resource: &clusterpb.Resource{Kind: &clusterpb.Resource_Trigger{
				Trigger: &clusterpb.Trigger{App: "shop", Name: "t", Function: "web", Qualifier: "2"},
			}}}}},
		} {
			if err := view.Admit(cmd, nil); strings.Contains(err.String(), want) != single {
				t.Errorf("with single_version %t, %s: got %v", single, want, err)
			}
		}
		if err := view.Admit(webAlias(&clusterpb.Alias{Name: "live", Version: 1}), nil); err != nil {
			t.Errorf("with single_version %t, a rollback got %v", single, err)
		}
	}
}

func TestOnlyTheLiveVersionResolves(t *testing.T) {
	t.Parallel()
	view := twoVersions(t, true).View()
	for qualifier, want := range map[string]error{"": nil, "live": nil, "2": nil, state.Latest: nil, "1": state.ErrSidelined} {
		if v, err := view.Resolve("shop", "web", qualifier, 0); !errors.Is(err, want) || err == nil && v.Key.Number != 2 {
			t.Errorf("%q: got %v, %v", qualifier, v, err)
		}
	}
}

func TestAnyVersionProtectsItsStateBucket(t *testing.T) {
	t.Parallel()
	c := twoVersions(t, false)
	c.Deploy("shop", "web", nil)
	for bucket, want := range map[string]bool{"web-state": true, "files": false, "": false} {
		if got := c.View().IsStateBucket("shop", bucket); got != want {
			t.Errorf("%q: got %t", bucket, got)
		}
	}
}

func TestSingleVersionNeedsARuntimeThatHandsOver(t *testing.T) {
	t.Parallel()
	config := state.WithDefaults(&clusterpb.VersionConfig{Runtime: runtimeinfo.HTTP, SingleVersion: true})
	cmd := &clusterpb.Command{Op: &clusterpb.Command_Deploy{Deploy: &clusterpb.Deploy{App: "shop", Name: "web", Config: config}}}
	if refusal := statetest.New(t).View().Admit(cmd, nil); !strings.Contains(refusal.String(), "single_version needs") {
		t.Errorf("got %v", refusal)
	}
}
