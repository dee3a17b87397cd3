package inspect

import (
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/node/client/wire"
)

func TestARollbackMovesTheAliasThatFailsToAVersionThatWorks(t *testing.T) {
	t.Parallel()
	live := func(version, other uint64) *clusterpb.Alias {
		return &clusterpb.Alias{Name: "live", Version: version, Other: other, OtherWeight: min(float64(other), 0.1)}
	}
	for _, tc := range []struct {
		name string
		// moves follow the deploys of the versions 1 to 3, of which the last one fails.
		moves  []*clusterpb.Alias
		broken []uint64
		age    time.Duration
		want   wire.Rollback
		says   string
	}{
		{name: "live", want: wire.Rollback{Alias: "live", Version: 2}, says: "`covey rollback shop/cart --to 2`"},
		{name: "live for long", age: 2 * time.Hour},
		{name: "two bad deploys", broken: []uint64{2}, want: wire.Rollback{Alias: "live", Version: 1}, says: "version 2 has failed too"},
		{name: "only bad deploys", broken: []uint64{1, 2}, says: "deploy a fix"},
		{name: "canary", moves: []*clusterpb.Alias{live(1, 3)}, want: wire.Rollback{Alias: "live", Version: 1, Canary: true}, says: "it is a canary"},
		{name: "beside a canary", moves: []*clusterpb.Alias{live(3, 1)}, want: wire.Rollback{Alias: "live", Version: 1}, says: "--to 1"},
		{
			name: "staging", moves: []*clusterpb.Alias{live(2, 0), {Name: "staging", Version: 3}},
			want: wire.Rollback{Alias: "staging", Version: 2}, says: "`covey rollback shop/cart --alias staging --to 2`",
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := statetest.New(t)
			for range 3 {
				c.Deploy("shop", "cart", nil)
			}
			for _, a := range tc.moves {
				c.Do(&clusterpb.Command{Op: &clusterpb.Command_PutAlias{PutAlias: &clusterpb.PutAlias{App: "shop", Function: "cart", Alias: a}}})
			}
			past := &wire.History{ // version 1 has only met a drained cluster
				Rows:   []wire.HistoryRow{{App: "shop", Function: "cart", Version: 1, Calls: 6, Errors: 6}},
				Groups: []wire.CallGroup{{App: "shop", Function: "cart", Version: 1, Calls: 6, Failed: true, Outcome: wire.OutcomeNoNode}},
			}
			for _, n := range tc.broken {
				past.Rows = append([]wire.HistoryRow{{App: "shop", Function: "cart", Version: n, Calls: 20, Errors: 20}}, past.Rows...)
			}
			key := state.VersionKey{App: "shop", Function: "cart", Number: 3}
			rb := rollbacks{view: c.View(), now: time.Now().Add(tc.age), failing: []state.VersionKey{key}, past: func() *wire.History { return past }}
			says, got := rb.advise(key)
			if a := c.View().Function("shop", "cart").Alias(state.AliasName(tc.want.Alias)); a != nil {
				tc.want.Revision = a.Revision
			}
			if got != tc.want || !strings.Contains(says, tc.says) || (says == "") != (tc.says == "") {
				t.Errorf("got %+v: %q", got, says)
			}
		})
	}
}

func TestOnlyTheHandlersFailuresAreBlamedOnTheCode(t *testing.T) {
	t.Parallel()
	for outcome, want := range map[string]struct {
		severity, says string
		ofCode         bool
	}{
		"function_error":    {wire.Critical, "failed 6 of 7 calls", true},
		wire.OutcomeRefused: {wire.Critical, "Covey refused 6 of them", false},
		wire.OutcomeNoNode:  {wire.Warning, "6 of 7 calls of shop/cart:1 found no node", false},
	} {
		row := wire.HistoryRow{App: "shop", Function: "cart", Version: 1, Calls: 7, Errors: 6}
		recent := &wire.History{Groups: []wire.CallGroup{{App: "shop", Function: "cart", Version: 1, Calls: 6, Failed: true, Outcome: outcome}}}
		if a, ofCode := versionAlert(recent, row, false); a.Severity != want.severity || !strings.Contains(a.String(), want.says) || ofCode != want.ofCode {
			t.Errorf("%s: got %s %q, blamed on the code: %t", outcome, a.Severity, a, ofCode)
		}
	}
}
