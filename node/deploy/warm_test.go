package deploy

import (
	"maps"
	"testing"

	"github.com/covey-dev/covey/cluster/state"
)

func TestSpreadNeverAddsInstances(t *testing.T) {
	t.Parallel()
	type counts = map[state.NodeID]int
	abc := []state.NodeID{"a", "b", "c"}
	for _, c := range []struct {
		name        string
		runners     []state.NodeID
		needs, want counts
	}{
		{"no traffic", abc, nil, nil},
		{"no runner", nil, counts{"a": 1}, nil},
		{"nodes keep their own", abc, counts{"a": 1, "c": 5}, counts{"a": 1, "c": 5}},
		{"the checked instance is enough", abc, counts{"c": 1}, counts{"a": 1}},
		{"the first runner relieves the quietest node", abc, counts{"b": 2, "c": 5}, counts{"a": 2, "c": 5}},
		{"other nodes run the new version", abc, counts{"x": 2, "y": 3}, counts{"a": 2, "b": 3}},
		{"fewer nodes run it", abc[:1], counts{"a": 2, "b": 3}, counts{"a": 2}},
	} {
		if got := spread(c.needs, c.runners); !maps.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
