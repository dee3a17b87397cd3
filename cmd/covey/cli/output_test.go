package cli

import (
	"strings"
	"testing"
)

func TestLastColumnWrapsAtATerminalsWidth(t *testing.T) {
	t.Parallel()
	problems := newTable("warning", "node rack-1 has little disk left; see `covey node show rack-1`, or add a node")
	problems.row("note", "short")
	for width, want := range map[int]string{
		0:  "warning  node rack-1 has little disk left; see `covey node show rack-1`, or add a node\nnote     short\n",
		20: "warning  node rack-1 has little disk left; see `covey node show rack-1`, or add a node\nnote     short\n",
		56: "warning  node rack-1 has little disk left; see\n         `covey node show rack-1`, or add a node\nnote     short\n",
	} {
		var got strings.Builder
		if err := problems.writeWithin(&got, width); err != nil || got.String() != want {
			t.Errorf("within %d columns, got %v and\n%swant\n%s", width, err, &got, want)
		}
	}
}
