package state

import (
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

func touchToken(id string, unixMs int64) *clusterpb.Command {
	return &clusterpb.Command{Op: &clusterpb.Command_TouchTokens{TouchTokens: &clusterpb.TouchTokens{
		Uses: []*clusterpb.TokenUse{{Id: "revoked", UnixMs: unixMs}, {Id: id, UnixMs: unixMs}},
	}}}
}

func TestLastUseAdvancesButNotIntoTheFuture(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(joinToken("join", 0, hour))
	l.ok(useToken("join", "n5"))
	if got := millis(l.view().Token("join").LastUsed); got != l.now {
		t.Errorf("the join token was last used at %d, want %d", got, l.now)
	}
	l.ok(accessKey("key", hour))
	for _, step := range []struct {
		name                string
		now, reported, want int64
	}{
		{"first use", 50_000, 20_000, 20_000},
		{"late report", 60_000, 10_000, 20_000},
		{"fast clock on the node", 70_000, 900_000, 70_000},
		{"corrected clock on the leader", 30_000, 29_000, 29_000},
	} {
		l.now = epoch + step.now - 1000
		l.ok(touchToken("key", epoch+step.reported))
		if got := millis(l.view().Token("key").LastUsed) - epoch; got != step.want {
			t.Errorf("%s: last used at %d, want %d", step.name, got, step.want)
		}
	}
}
