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

// twoWorkerVersions returns a state in which version 2 of shop/web is live.
func twoWorkerVersions(t *testing.T, data string) *statetest.Cluster {
	c := statetest.New(t)
	for range 2 {
		c.Deploy("shop", "web", &clusterpb.VersionConfig{Runtime: runtimeinfo.Workerd, Labels: map[string]string{state.WorkerDataLabel: data}})
	}
	return c
}

func webAlias(a *clusterpb.Alias) *clusterpb.Command {
	return &clusterpb.Command{Op: &clusterpb.Command_PutAlias{PutAlias: &clusterpb.PutAlias{App: "shop", Function: "web", Alias: a}}}
}

func TestWorkerWithStateRefusesWhatNeedsTwoVersions(t *testing.T) {
	t.Parallel()
	for data, owns := range map[string]bool{"": false, "R2 bucket a": false, "R2 bucket a, Durable Objects b": true, "D1 database c": true} {
		view := twoWorkerVersions(t, data).View()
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
			if err := view.Admit(cmd, nil); strings.Contains(err.String(), want) != owns {
				t.Errorf("with the data %q, %s: got %v", data, want, err)
			}
		}
		if err := view.Admit(webAlias(&clusterpb.Alias{Name: "live", Version: 1}), nil); err != nil {
			t.Errorf("with the data %q, a rollback got %v", data, err)
		}
	}
}

func TestOnlyTheLiveVersionResolves(t *testing.T) {
	t.Parallel()
	view := twoWorkerVersions(t, "Durable Objects b").View()
	for qualifier, want := range map[string]error{"": nil, "live": nil, "2": nil, state.Latest: nil, "1": state.ErrSidelined} {
		if v, err := view.Resolve("shop", "web", qualifier, 0); !errors.Is(err, want) || err == nil && v.Key.Number != 2 {
			t.Errorf("%q: got %v, %v", qualifier, v, err)
		}
	}
}
