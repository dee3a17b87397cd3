package e2e

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/test/testenv"
)

// mapRow is a line of covey map -o json.
type mapRow struct {
	Status, Node, Error string
	Attempts            int
}

// mapLines runs a function on so many lines, and returns the rows of the command even if it has failed.
func (o operator) mapLines(function string, lines int, flags ...string) (rows []mapRow, _ error) {
	file := folder(o.t, "in.jsonl", strings.Repeat("1\n", lines)) + "/in.jsonl"
	out, err := covey(append([]string{"map", function, file, "-o", "json", "--data-dir", o.dir}, flags...)...)
	for line := range strings.Lines(out) {
		var row mapRow
		if json.Unmarshal([]byte(line), &row) == nil {
			rows = append(rows, row)
		}
	}
	return rows, err
}

func execCluster(t *testing.T, nodes int) (*cluster, operator) {
	c := newClusterWith(t, nodes, func(int) []string { return []string{"--runtimes", "exec"} })
	return c, operator{t, c.nodes[0].dir}
}

func TestInputsDoNotPayForABrokenNode(t *testing.T) {
	t.Parallel()
	c, o := execCluster(t, 3)
	c.awaitHealthy(3, formTime)
	line := fmt.Sprintf(`[ "$COVEY_NODE" != %s ] || exec not-installed; sleep 2; cat`, c.id(c.nodes[2]))
	for _, job := range []bool{false, true} {
		name := fmt.Sprint("job-", job)
		o.deployLine(name, line, "--set", fmt.Sprint("job=", job))
		rows, err := o.mapLines(name, 30)
		if err != nil || len(rows) != 30 {
			t.Fatalf("%d rows: %v", len(rows), err)
		}
		for _, row := range rows {
			if row.Attempts > 2 {
				t.Errorf("%s: an input failed twice: %+v", name, row)
			}
		}
	}
}

func TestTrickleOfEventsStaysWarm(t *testing.T) {
	t.Parallel()
	c, o := execCluster(t, 3)
	c.awaitHealthy(3, formTime)
	o.deployLine("where", `echo "$COVEY_NODE"`)
	calls := map[string]int{}
	most := 0
	for i := range 21 {
		node := c.covey("invoke", "where", "--async", "--wait", "-d", "1", "--data-dir", c.nodes[i%3].dir)
		calls[node]++
		most = max(most, calls[node])
	}
	// On a busy machine, a warm node may be too slow to ask. In turn, each would get seven.
	if len(calls) > 2 && most < 11 {
		t.Errorf("calls by node: %v", calls)
	}
}

func TestIntegrationVanishingMachinesCostNoAttempt(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Nodes(t, 6)
	_, o := execCluster(t, 1)
	token := strings.TrimSpace(o.do("token create --kind join --uses 9 --ephemeral"))
	var rented []*node
	for i := range 5 {
		n := newNode(t, fmt.Sprint("rented-", i))
		n.start("--join", token, "--node-label", "pool=rented", "--runtimes", "exec")
		rented = append(rented, n)
	}
	o.deployLine("task", "sleep 20; cat", "--set", "nodeSelector.pool=rented")
	const inputs = 10
	var rows []mapRow
	var err error
	var mapping sync.WaitGroup
	mapping.Go(func() { rows, err = o.mapLines("task", inputs) })
	testenv.Until(t, "all inputs run", func() bool { return strings.Count(o.do("invocation list --running"), "task") == inputs })
	for _, n := range rented[:4] {
		n.pause()
		<-time.After(4 * time.Second) // sleeps so that some inputs move to a machine that will vanish too
	}
	mapping.Wait()
	if err != nil || len(rows) != inputs {
		t.Fatalf("%d rows: %v", len(rows), err)
	}
	for _, row := range rows {
		if row.Attempts != 1 || row.Node != rented[4].name {
			t.Errorf("%+v", row)
		}
	}
}
