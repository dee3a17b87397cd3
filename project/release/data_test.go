package release

import (
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
)

func TestADeployNamesTheDataThatItLeavesOrLacks(t *testing.T) {
	t.Parallel()
	live := wire.Function{Name: "shop", Data: []string{"D1 database a", "KV namespace b"}}
	for _, c := range []struct {
		name, function, action string
		next                   []string
		want                   string
	}{
		{"more data", "shop", "changed", []string{"D1 database a", "D1 database c", "KV namespace b"}, ""},
		{"less data", "shop", "changed", []string{"D1 database a"}, "leave the data of shop's KV namespace b behind"},
		{"a removal", "shop", "removed", nil, "leave the data of shop's D1 database a, KV namespace b behind"},
		{"a new name", "store", "new", []string{"D1 database a"}, "start store with an empty D1 database a, apart from that of shop"},
		{"another function", "blog", "new", []string{"D1 database c"}, ""},
	} {
		got := dataRisk(live, wire.PlanStep{Kind: "function", Name: c.function, Action: c.action}, c.next)
		if !strings.HasPrefix(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
