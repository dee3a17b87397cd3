package retire

import (
	"slices"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state/statetest"
)

func TestDeletionTakesTheSafeStep(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name string
		now  situation
		want []step
	}{
		{"a running node drains first", situation{responds: true, alive: true}, []step{markLeaving}},
		{"force does not skip the drain", situation{responds: true, leaving: true, force: true}, []step{awaitEmpty}},
		{"a silent node may only be slow", situation{alive: true, leaving: true}, []step{awaitResponse}},
		{"force does not wait for it", situation{alive: true, force: true}, []step{checkLoss, markLeaving}},
		{"a dead node is checked before anything changes", situation{}, []step{checkLoss, markLeaving}},
		{"a node that dies halfway is checked too", situation{leaving: true, begun: true}, []step{checkLoss}},
		{"a dead ephemeral node has nothing to lose", situation{ephemeral: true}, []step{markLeaving}},
		{"nor has one that dies halfway", situation{ephemeral: true, leaving: true, begun: true}, nil},
		{"a resumption overrules force", situation{responds: true, begun: true, force: true}, []step{refuseResumed}},
	} {
		if got := plan(tc.now); !slices.Equal(got, tc.want) {
			t.Errorf("%s: got %q, want %q", tc.name, got, tc.want)
		}
	}
}

func TestProgressNamesWhatHoldsUpTheBlobs(t *testing.T) {
	t.Parallel()
	c := statetest.New(t)
	c.Node("b")
	for want, census := range map[string]blob.Census{
		"3 left":                    {Stranded: map[string]int{"a": 3, "b": 7}},
		"free some disk space on b": {Full: []string{"b"}},
		"on b: read-only":           {Full: []string{"b"}, Failing: "b", Failure: "read-only"},
	} {
		if got := describeMove(c.View(), census, "a"); !strings.Contains(got, want) {
			t.Errorf("%q lacks %q", got, want)
		}
	}
}

func TestDeletionWarnsOfFunctionsThatOnlyTheNodeRuns(t *testing.T) {
	t.Parallel()
	c := statetest.New(t)
	c.Node("a")
	c.Node("b")
	gpu := map[string]string{"gpu": "yes"}
	c.Do(&clusterpb.Command{Op: &clusterpb.Command_UpdateMember{UpdateMember: &clusterpb.UpdateMember{Id: "a", SetLabels: gpu}}})
	c.Deploy("shop", "train", &clusterpb.VersionConfig{NodeSelector: gpu})
	c.Deploy("shop", "web", nil)
	view := c.View()
	if got := dependents(view, view.Member("a")); len(got) != 1 || !strings.Contains(got[0], "shop/train") {
		t.Errorf("node a: %q", got)
	}
	if got := dependents(view, view.Member("b")); got != nil {
		t.Errorf("node b: %q", got)
	}
}
