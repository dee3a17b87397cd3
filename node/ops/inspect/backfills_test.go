package inspect

import (
	"slices"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/table/typed"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/client/wire"
)

func TestBackfillsAreNotesUntilTheyFail(t *testing.T) {
	t.Parallel()
	work := typed.Backfill{
		Table:  state.SourceKey{Kind: state.TableSource, App: "shop", Name: "orders"},
		Status: typed.Status{Building: []string{"byPhase"}, Items: 2000, Backfilled: 500},
	}
	all := slices.Repeat([]wire.Backfill{backfillOf(work)}, maxBackfills+2)
	work.Err = errdefs.ErrNoLeader
	failing := backfillOf(work)
	if failing.Remedy != "" {
		t.Errorf("an election needs no operator, but has the remedy %q", failing.Remedy)
	}
	alerts, notes := backfillAlerts(append(all, failing))
	if len(alerts) != 1 || !strings.HasPrefix(alerts[0].Text, "table shop/orders is stuck building index byPhase: ") {
		t.Errorf("the alerts are %v", alerts)
	}
	if notes[0] != "table shop/orders is building index byPhase: 25% (500 of 2000 items)" || !strings.HasPrefix(notes[maxBackfills], "2 more") {
		t.Errorf("the notes are %q", notes)
	}
}
