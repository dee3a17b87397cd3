package cli

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

func TestLastColumnWrapsAtATerminalsWidth(t *testing.T) {
	t.Parallel()
	problems := newTable("warning", "node rack-1 has little disk left; see `covey node show rack-1`, or add a node")
	problems.row("note", "short")
	for width, want := range map[int]string{
		0:  "warning  node rack-1 has little disk left; see `covey node show rack-1`, or add a node\nnote     short\n",
		20: "warning  node rack-1 has little disk left; see `covey node show rack-1`, or add a node\nnote     short\n",
		36: "warning\n    node rack-1 has little disk\n    left; see\n    `covey node show rack-1`, or add\n    a node\nnote     short\n",
		56: "warning  node rack-1 has little disk left; see\n         `covey node show rack-1`, or add a node\nnote     short\n",
	} {
		var got strings.Builder
		if err := problems.writeWithin(&got, width); err != nil || got.String() != want {
			t.Errorf("within %d columns, got %v and\n%swant\n%s", width, err, &got, want)
		}
	}
}

func TestCellHasNoControlCharacters(t *testing.T) {
	t.Parallel()
	if got, want := cell("a\x1b[2J\t'é'\r\n\u009b"), `a\x1b[2J\t'é'\r\n\u009b`; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	tab := newTable("a\x1b")
	tab.row([]string{"b\x1b"})
	if got, want := tab.rows[0][0]+tab.rows[1][0], `a\x1b[b\x1b]`; got != want {
		t.Errorf("a header and a list are %q, want %q", got, want)
	}
}

func TestAuditLogFits100Columns(t *testing.T) {
	t.Parallel()
	records := []wire.AuditRecord{{
		Time: time.Now(), Actor: "01MBE2SF24KG8EF86XT6FB9KT7", ActorDescription: "first admin token", Address: "192.0.2.7",
		Action: "delete", Object: "node/cd8b2a4d-777a-8d37-8cd5-487aa9565e71", Outcome: "ok", Detail: "name=rack-1 address=192.0.2.1:7071",
	}, {Actor: "01MBE2SF24KG8EF86XT6N843P6", ActorDescription: "join token for ephemeral nodes of the night's batch", Outcome: "ok"}}
	var got strings.Builder
	if err := auditTable(records).writeWithin(&got, 100); err != nil {
		t.Fatal(err)
	}
	whole := regexp.MustCompile(`(?s)…FB9KT7 \(first admin token\).*node/…565e71.*192.0.2.1:7071`)
	if !whole.MatchString(got.String()) || regexp.MustCompile(`.{101}`).MatchString(got.String()) {
		t.Errorf("got\n%s", &got)
	}
}
