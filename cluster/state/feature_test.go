package state

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

func requireFeatures(names ...string) *clusterpb.Command {
	return &clusterpb.Command{Op: &clusterpb.Command_RequireFeatures{RequireFeatures: &clusterpb.RequireFeatures{Names: names}}}
}

func knowing(id string, names ...string) *clusterpb.Command {
	return member(id, func(m *clusterpb.Member) { m.Name, m.Features = id, names })
}

func TestAFeatureNeedsEveryMember(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(knowing("n1", "a", "b"))
	l.ok(knowing("n2", "a"))
	l.ok(knowing("n3"))
	l.no(requireFeatures("a"), codeUpgrade, "upgrade n3 first: this change needs a newer build of Covey on every node")
	l.no(requireFeatures("a", "b"), codeUpgrade, "upgrade n2, n3 first")
	l.no(knowing("n3", "b", "a"), codeInvalid, "not sorted")
	l.ok(removeMember("n3"))
	l.ok(knowing("n1")) // nothing is in use, so it may go back
	l.no(requireFeatures("a"), codeUpgrade, "upgrade n1 first")
}

func TestAFeatureInUseKeepsOlderBuildsOut(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(knowing("n1", "a"))
	v, _ := l.view().apply(10, requireFeatures("a", "a"))
	if got := v.ForNewCluster("restored").Features(); !slices.Equal(got, []string{"a"}) {
		t.Errorf("a restored cluster uses %q", got)
	}
	for _, id := range []string{"n1", "joining"} {
		if _, res := v.apply(11, knowing(id)); res.GetRefusal().GetCode() != codeUpgrade {
			t.Errorf("an older build of %s got %v", id, res)
		}
	}
	// This build is an older one too.
	if _, err := ReadSnapshot(bytes.NewReader(snapshot(t, v))); !errors.Is(err, ErrBuildTooOld) {
		t.Errorf("reading the snapshot returned %v", err)
	}
	if _, err := l.store.Apply(10, encode(t, requireFeatures("a"))); !errors.Is(err, ErrBuildTooOld) || l.store.Halted() == nil {
		t.Errorf("applying the command returned %v", err)
	}
}

// A kind is a string, so the descriptors do not show a new one.
func TestANewKindOfSourceComesWithAField(t *testing.T) {
	t.Parallel()
	if got := fmt.Sprint(SourceKinds()); got != "[queue topic bus stream bucket table postgres]" {
		t.Errorf("older replicas would refuse one of %s and diverge; accept it only with a new field, and then list it here", got)
	}
}
