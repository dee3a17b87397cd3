package state

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// cappedHarness returns a cluster whose function "till" allows total concurrent calls.
func cappedHarness(t *testing.T, total uint32, nodes ...string) *harness {
	t.Helper()
	l := newHarness(t)
	for _, n := range nodes {
		l.ok(member(n))
	}
	l.ok(deployCapped(total))
	return l
}

func deployCapped(total uint32, change ...func(*clusterpb.VersionConfig)) *clusterpb.Command {
	return deploy("till", append(change, func(c *clusterpb.VersionConfig) { c.MaxConcurrency = total })...)
}

var till = FunctionKey{App: "shop", Name: "till"}

// places formats each node's share, with any releasing capacity after a plus sign.
func (l *harness) places() string {
	l.t.Helper()
	r := l.view().Reservation(till)
	if r == nil {
		return "none"
	}
	var words []string
	for _, p := range r.Shares {
		w := fmt.Sprintf("%s:%d", p.Node, p.Share)
		if p.Releasing > 0 {
			w += fmt.Sprintf("+%d", p.Releasing)
		}
		words = append(words, w)
	}
	return strings.Join(words, " ")
}

func (l *harness) wantShares(want string) {
	l.t.Helper()
	if got := l.places(); got != want {
		l.t.Fatalf("places are %q, want %q", got, want)
	}
}

// split moves the reservation toward even shares on the given nodes.
func (l *harness) split(settled bool, nodes ...NodeID) {
	l.t.Helper()
	v := l.view()
	changes := SplitConcurrency(v.Function("shop", "till"), v.Reservation(till), nodes, func(ReservedShare) bool { return settled })
	res := l.ok(putReservation("till", changes...))
	if len(res.GetSkipped()) > 0 {
		l.t.Fatalf("skipped %q", res.GetSkipped())
	}
	v = l.view()
	if again := SplitConcurrency(v.Function("shop", "till"), v.Reservation(till), nodes, func(ReservedShare) bool { return false }); len(again) > 0 {
		l.t.Fatalf("cutting again changes %+v", again)
	}
}

func TestFirstDeploySplitsReservation(t *testing.T) {
	t.Parallel()
	l := cappedHarness(t, 6, "n1", "n2", "n3")
	l.wantShares("n1:2 n2:2 n3:2")
	l.ok(draining("n3", true))
	l.ok(deploy("other", func(c *clusterpb.VersionConfig) { c.MaxConcurrency = 1 }))
	if r := l.view().Reservation(FunctionKey{"shop", "other"}); len(r.Shares) != 1 || r.Shares[0].Node == "n3" {
		t.Fatalf("one execution is cut into %+v", r.Shares)
	}
	l.ok(deleteFunction("till"))
	l.wantShares("none")
}

func TestShareIsNotReassignedUntilSettled(t *testing.T) {
	t.Parallel()
	l := cappedHarness(t, 6, "n1", "n2", "n3")
	l.split(false, "n1", "n2")
	l.wantShares("n1:2 n2:2 n3:0+2")
	since := l.view().Reservation(till).Of("n3").Since
	if since != l.index {
		t.Fatalf("releasing since %d, the command was %d", since, l.index)
	}
	for words, shares := range map[string][]ShareChange{
		"may still be in use elsewhere": {{Node: "n1", Share: 3}},
		"has changed":                   {{Node: "n3", Settled: since - 1}},
		"more shares than the limit":    {{Node: "n1", Share: 9}},
		"two changes for node n1":       {{Node: "n1", Share: 1}, {Node: "n1", Share: 0}},
		"not a member":                  {{Node: "n7", Share: 1}},
	} {
		if got := l.ok(putReservation("till", shares...)).GetSkipped(); len(got) != 1 || !strings.Contains(got[0], words) {
			t.Errorf("%+v: skipped %q, want %q", shares, got, words)
		}
	}
	l.split(true, "n1", "n2")
	l.wantShares("n1:3 n2:3")
}

func TestReturningNodeRegainsShareImmediately(t *testing.T) {
	t.Parallel()
	l := cappedHarness(t, 6, "n1", "n2", "n3")
	l.split(false, "n1", "n2")
	l.split(false, "n1", "n2", "n3")
	l.wantShares("n1:2 n2:2 n3:2")
}

func TestSharesGrowWithTheClusterAndMoveOneByOne(t *testing.T) {
	t.Parallel()
	l := cappedHarness(t, 6, "n1", "n2")
	l.wantShares("n1:3 n2:3")
	l.ok(member("n3"))
	l.split(false, "n1", "n2", "n3")
	l.wantShares("n1:2+1 n2:2+1")
	l.split(true, "n1", "n2", "n3")
	l.wantShares("n1:2 n2:2 n3:2")
}

func TestLiveVersionDecidesTheConcurrencyLimit(t *testing.T) {
	t.Parallel()
	l := cappedHarness(t, 6, "n1", "n2")
	l.ok(deployCapped(4))
	l.wantShares("n1:2+1 n2:2+1") // immediately, though running calls continue
	l.ok(putAlias("till", &clusterpb.Alias{Name: "live", Version: 1}, 0))
	l.split(false, "n1", "n2")
	l.wantShares("n1:3 n2:3")
	l.ok(deployCapped(0))
	l.wantShares("none")
	l.ok(putAlias("till", &clusterpb.Alias{Name: "live", Version: 2}, 0))
	l.wantShares("n1:2 n2:2")
}

func TestLongestTimeoutOutlivesItsVersion(t *testing.T) {
	t.Parallel()
	l := cappedHarness(t, 2, "n1")
	l.ok(deployCapped(2, func(c *clusterpb.VersionConfig) { c.TimeoutMs = 300_000 }))
	l.ok(deployCapped(2))
	l.ok(&clusterpb.Command{Op: &clusterpb.Command_DeleteVersion{DeleteVersion: &clusterpb.DeleteVersion{Version: key("till", 2).Ref()}}})
	if got := l.view().Reservation(till).Longest; got != 5*time.Minute {
		t.Fatalf("longest is %v, a call of the deleted version may run for 5m", got)
	}
}

func TestReservationFollowsMax(t *testing.T) {
	t.Parallel()
	l := cappedHarness(t, 0, "n1", "n2", "n3")
	l.ok(deployCapped(6, limited(1, 2)))
	r, a := l.view().Reservation(till), l.view().Assignment(key("till", 2))
	if len(r.Shares) != 1 || len(a.Shares) != 1 || r.Shares[0].Node != a.Shares[0].Node || r.Shares[0].Share != 6 {
		t.Fatalf("shares %+v, while the version may run at %+v", r.Shares, a.Shares)
	}
}
