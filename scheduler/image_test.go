package scheduler

import (
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
)

func TestVersionsOfAnImageStartOnOneNodeThatRunsImages(t *testing.T) {
	t.Parallel()
	s, nodes := newTest(t, 50), members(50)
	able := map[state.NodeID]bool{}
	for _, n := range nodes[25:] {
		n.Member.Runtimes, able[n.Member.ID] = []string{"go", state.ImageRuntime}, true
	}
	s.SetNodes(nodes)
	plain := s.Runners(version("web", 0), nil) // it must not share the image's eligibility
	homes := map[state.NodeID]bool{}
	for number := range state.VersionNumber(20) {
		v := version("web", 0)
		v.Key.Number = number + 2
		v.Hash, v.Config.Artifacts[0].Image = v.Key.Hash(), new(clusterpb.Image)
		d, runners := mustPlace(t, s, Query{Version: v, Now: start}), s.Runners(v, nil)
		if homes[d.Node] = true; !able[d.Node] || !d.Force || len(runners) != len(able) || d.Node != runners[0] {
			t.Fatalf("version %d went to %s (forced: %v); its runners are %v", v.Key.Number, d.Node, d.Force, runners)
		}
	}
	if len(homes) != 1 || len(plain) != len(nodes) {
		t.Errorf("the versions started on %v, and %d nodes run plain code", homes, len(plain))
	}
}
