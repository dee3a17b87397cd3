package deploy

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client/wire"
)

func TestPlansOfATypedTable(t *testing.T) {
	t.Parallel()
	key, indexes := []string{"buyer", "placed:number"}, []byte(`{"byPhase": {"key": ["phase"]}}`)
	file := func(table wire.SourceSpec, triggers triggerSpecs) *wire.AppSpec {
		spec := appFile(1, 1, triggers)
		spec.Sources = map[string]wire.AppSource{"table/orders": {SourceSpec: table}}
		return spec
	}
	s := newShop(t)
	plan := func(spec *wire.AppSpec) string {
		p, err := PlanRelease(s.situation(), spec)
		if err != nil {
			return err.Error()
		}
		var lines []string
		for _, step := range p.Steps {
			lines = append(lines, step.Text)
		}
		return strings.Join(append(lines, p.Warnings...), "\n")
	}
	first := wire.SourceSpec{Key: key, Indexes: indexes}
	if got := plan(file(first, nil)); !strings.Contains(got, "new table/orders: key [buyer, placed:number], index byPhase [phase]") {
		t.Errorf("the first plan is %s", got)
	}
	s.deploy(file(first, nil))

	second := wire.SourceSpec{Key: key, Indexes: []byte(`{"byPhase": {"key": ["phase"]}, "byDay": {"key": ["day"], "include": []}}`)}
	for want, table := range map[string]wire.SourceSpec{
		"index byDay unset -> [day] with only keys":                    second,
		"queries of index byDay fail until":                            second,
		"index byPhase [phase] -> unset":                               {Key: key},
		"deletes the items of table/orders whose expiresAt has passed": {Key: key, Indexes: indexes, Expires: "expiresAt"},
		"must repeat `key: [buyer, placed:number]`":                    {},
		"cannot change": {Key: key[:1]},
	} {
		if got := plan(file(table, nil)); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	if got := plan(file(first, nil)); got != "" {
		t.Errorf("the same file plans %s", got)
	}
	filtered := file(first, triggerSpecs{"t": {Function: "f", Table: "orders", Prefix: "a"}})
	if got := plan(filtered); !strings.Contains(got, "do not apply to a typed table") {
		t.Errorf("a trigger with a prefix plans %s", got)
	}

	// Neither a file without the table nor a rollback takes anything from it.
	s.deploy(file(second, nil))
	orders := state.SourceKey{Kind: state.TableSource, App: "shop", Name: "orders"}
	before := fmt.Sprint(s.View().Source(orders))
	s.deploy(appFile(2, 2, triggerSpecs{"t": {Function: "f", Table: "orders"}}))
	s.rollback(1)
	if after := fmt.Sprint(s.View().Source(orders)); after != before {
		t.Errorf("the table was %s, and is %s", before, after)
	}
}

func TestFileTakesOverATableThatAFunctionCreated(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	spec := appFile(1, 1, nil)
	spec.Sources = map[string]wire.AppSource{"table/made": {SourceSpec: wire.SourceSpec{Key: []string{"id"}}}}
	s.deploy(spec)
	key := state.SourceKey{Kind: state.TableSource, App: "shop", Name: "made"}
	made := proto.CloneOf(s.View().Source(key))
	made.CreatedByFunction = true
	s.Do(state.Put(made))

	s.deploy(spec)
	if s.View().Source(key).GetCreatedByFunction() {
		t.Error("functions may still delete the table")
	}
}
