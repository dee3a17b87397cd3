package state

import (
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

func splitVersion(limit, queue, minimum uint32) *Version {
	return newVersion(FunctionKey{"shop", "cart"}, &clusterpb.Version{Number: 1, Config: &clusterpb.VersionConfig{
		MaxInstances: limit, MaxQueued: proto.Uint32(queue), MinInstances: minimum,
	}})
}

func nodeIDs(n int) []NodeID {
	ids := make([]NodeID, n)
	for i := range ids {
		ids[i] = NodeID(fmt.Sprintf("n%03d", i))
	}
	return ids
}

func TestSplitPreservesSmallLimits(t *testing.T) {
	t.Parallel()
	// With fewer instances than nodes, some nodes get none and the total is preserved.
	shares := Split(splitVersion(2, 5, 1), nodeIDs(10), nil, 1)
	if len(shares) != 2 || shares[0].Max != 1 || shares[0].Queue+shares[1].Queue != 5 || shares[0].Provisioned+shares[1].Provisioned != 1 {
		t.Fatalf("places are %+v", shares)
	}
	if got := Split(splitVersion(2, 5, 1), nil, nil, 1); got != nil {
		t.Fatalf("without nodes places are %+v", got)
	}
	free := Split(splitVersion(0, 5, 3), nodeIDs(2), nil, 3)
	if len(free) != 2 || free[0].Max != 0 || free[0].Queue != 5 || free[0].Provisioned+free[1].Provisioned != 3 {
		t.Fatalf("without a max places are %+v", free)
	}
}

func TestSplitSpreadsFunctionsOverNodes(t *testing.T) {
	t.Parallel()
	used := map[NodeID]int{}
	for i := range 300 {
		v := newVersion(FunctionKey{"shop", FunctionName(fmt.Sprint("f", i))}, &clusterpb.Version{Number: 1, Config: &clusterpb.VersionConfig{MaxInstances: 1}})
		used[Split(v, nodeIDs(10), nil, 0)[0].Node]++
	}
	for n, c := range used {
		if c < 10 || c > 60 {
			t.Errorf("%d of 300 functions lie on %s", c, n)
		}
	}
	if len(used) != 10 {
		t.Errorf("%d of 10 nodes are used", len(used))
	}
}

// These properties hold for every split, whatever the previous one was.
func TestSplitProperties(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		limit := rapid.Uint32Range(0, 40).Draw(t, "max")
		minimum := rapid.Uint32Range(0, 12).Draw(t, "min")
		if limit > 0 {
			minimum = min(minimum, limit)
		}
		queue := rapid.Uint32Range(0, 200).Draw(t, "queue")
		v := splitVersion(limit, queue, minimum)
		all := nodeIDs(12)
		before := rapid.SliceOfDistinct(rapid.SampledFrom(all), func(n NodeID) NodeID { return n }).Draw(t, "before")
		nodes := rapid.SliceOfDistinct(rapid.SampledFrom(all), func(n NodeID) NodeID { return n }).Draw(t, "nodes")
		prev := Split(v, before, nil, int(minimum))
		shares := Split(v, nodes, prev, int(minimum))
		checkSplit(t, v, nodes, shares)
		if again := Split(v, nodes, shares, int(minimum)); !slices.Equal(again, shares) {
			t.Fatalf("cutting again moved\n%+v to\n%+v", shares, again)
		}
		slices.Reverse(nodes)
		if other := Split(v, nodes, prev, int(minimum)); !slices.Equal(other, shares) {
			t.Fatal("the order of the nodes matters")
		}
	})
}

func checkSplit(t *rapid.T, v *Version, nodes []NodeID, shares []NodeShare) {
	limit, queue, minimum := int(v.Config.GetMaxInstances()), int(v.Config.GetMaxQueued()), int(v.Config.GetMinInstances())
	var sum NodeShare
	most, fewest := 0, 1<<30
	for i, p := range shares {
		sum.Max, sum.Queue, sum.Provisioned = sum.Max+p.Max, sum.Queue+p.Queue, sum.Provisioned+p.Provisioned
		most, fewest = max(most, p.Max), min(fewest, p.Max)
		if !slices.Contains(nodes, p.Node) || (i > 0 && shares[i-1].Node >= p.Node) {
			t.Fatalf("place %d of %+v is not in order, or on a foreign node", i, shares)
		}
		if limit > 0 && (p.Max == 0 || p.Provisioned > p.Max) {
			t.Fatalf("place %+v breaks its own share", p)
		}
		if limit == 0 && (p.Max != 0 || p.Provisioned == 0 || p.Queue != queue) {
			t.Fatalf("place %+v has no reason without a max", p)
		}
	}
	if len(nodes) == 0 {
		return
	}
	if sum.Provisioned != minimum {
		t.Fatalf("%d provisioned, want %d", sum.Provisioned, minimum)
	}
	if limit > 0 && (sum.Max != limit || sum.Queue != queue || most-fewest > 1 || len(shares) != min(limit, len(nodes))) {
		t.Fatalf("limit %d, queue %d were cut into %+v", limit, queue, shares)
	}
}

// Removing a node moves only its own share. Other shares never shrink.
func TestSplitMovesOnlyRemovedShare(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		v := splitVersion(rapid.Uint32Range(1, 60).Draw(t, "max"), 100, 0)
		nodes := nodeIDs(rapid.IntRange(2, 12).Draw(t, "nodes"))
		prev := Split(v, nodes, nil, 0)
		gone := rapid.SampledFrom(nodes).Draw(t, "gone")
		next := Split(v, slices.DeleteFunc(nodes, func(n NodeID) bool { return n == gone }), prev, 0)
		for _, p := range prev {
			i := slices.IndexFunc(next, func(q NodeShare) bool { return q.Node == p.Node })
			if p.Node != gone && (i < 0 || next[i].Max < p.Max) {
				t.Fatalf("%s lost instances when %s went:\n%+v\n%+v", p.Node, gone, prev, next)
			}
		}
	})
}
