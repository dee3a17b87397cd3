package sweep

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/covey-dev/covey/test/covey-sim/sim"
)

// Large compares all policies on 1,000 nodes, and returns the results as Markdown.
func Large(o Options) (string, error) {
	rs, err := run(o, []cell{baseCell(o)})
	if err != nil {
		return "", err
	}
	base := rs.list[0]
	return fmt.Sprintf("%d nodes at %.0f %% load, gossip %v old, seed %d, %d calls measured:\n\n%s\n%s",
		base.nodes, 100*base.load, base.stale, base.seed, base.reports[0].Calls, rs.table(), rs.losses()), nil
}

// Sweeps varies one parameter at a time, and returns the results as Markdown.
func Sweeps(o Options) (string, error) {
	rs, err := run(o, cells(o))
	if err != nil {
		return "", err
	}
	return rs.sweeps() + "\n" + rs.losses(), nil
}

// losses lists the cells in which a policy that could be built does better than Covey's.
func (rs *results) losses() string {
	var list strings.Builder
	for _, res := range rs.list {
		practical := res.reports[:len(res.reports)-1]
		best := slices.MinFunc(practical, func(a, b *sim.Report) int { return cmp.Compare(a.ResponseP99, b.ResponseP99) })
		if covey := practical[0]; best.ResponseP99 < covey.ResponseP99*95/100 {
			fmt.Fprintf(&list, "- %s: %s has %s, and Covey %s.\n", res.name(), best.Policy, toCentral(best, res.central()), toCentral(covey, res.central()))
		}
	}
	if list.Len() == 0 {
		return "Leaving the central queue aside, no policy's p99 is 5 % below Covey's.\n"
	}
	return "Where Covey loses by over 5 %, leaving the central queue aside:\n\n" + list.String()
}

// columns defines the columns of the main table.
var columns = []struct {
	head string
	of   func(r, central *sim.Report) string
}{
	{"policy", func(r, _ *sim.Report) string { return r.Policy }},
	{"p99 to central", toCentral},
	{"p50 slowdown", func(r, _ *sim.Report) string { return number(r.P50) }},
	{"p99 slowdown", func(r, _ *sim.Report) string { return number(r.P99) }},
	{"p99.9 slowdown", func(r, _ *sim.Report) string { return number(r.P999) }},
	{"cold calls", func(r, _ *sim.Report) string { return percent(r.Cold) }},
	{"cold by function", func(r, _ *sim.Report) string { return percent(r.ColdFunctions) }},
	{"imbalance", func(r, _ *sim.Report) string { return number(r.Imbalance) }},
	{"busy CPU", func(r, _ *sim.Report) string { return percent(r.Utilization) }},
	{"forwards", func(r, _ *sim.Report) string { return percent(r.Forwards) }},
	{"refusals", func(r, _ *sim.Report) string { return percent(r.Refusals) }},
	{"sent away", func(r, _ *sim.Report) string { return percent(r.Busy) }},
	{"messages", func(r, _ *sim.Report) string { return number(r.Messages) }},
	{"starts/s", func(r, _ *sim.Report) string { return number(r.Starts) }},
}

func number(x float64) string {
	switch {
	case x >= 100:
		return fmt.Sprintf("%.0f", x)
	case x >= 10:
		return fmt.Sprintf("%.1f", x)
	default:
		return fmt.Sprintf("%.2f", x)
	}
}

// toCentral returns the p99 of the whole response time as a multiple of the reference's.
func toCentral(r, central *sim.Report) string {
	return number(float64(r.ResponseP99) / float64(central.ResponseP99))
}

func percent(x float64) string { return fmt.Sprintf("%.2f %%", 100*x) }

// markdown formats rows as a Markdown table.
func markdown(rows [][]string) string {
	var b strings.Builder
	for i, row := range rows {
		b.WriteString("| " + strings.Join(row, " | ") + " |\n")
		if i == 0 {
			b.WriteString("|" + strings.Repeat(" --- |", len(row)) + "\n")
		}
	}
	return b.String()
}

// table returns the detailed table for the first cell.
func (rs *results) table() string {
	first := &rs.list[0]
	rows := [][]string{nil}
	for _, c := range columns {
		rows[0] = append(rows[0], c.head)
	}
	for _, r := range first.reports {
		var row []string
		for _, c := range columns {
			row = append(row, c.of(r, first.central()))
		}
		rows = append(rows, row)
	}
	return markdown(rows)
}

// sweeps returns a table with the relative p99 of each cell and policy.
func (rs *results) sweeps() string {
	rows := [][]string{{"cell", "nodes", "load"}}
	for _, r := range rs.list[0].reports {
		rows[0] = append(rows[0], r.Policy)
	}
	for i := range rs.list {
		res := &rs.list[i]
		row := []string{res.name(), fmt.Sprint(res.nodes), fmt.Sprintf("%.0f %%", 100*res.load)}
		for _, r := range res.reports {
			row = append(row, toCentral(r, res.central()))
		}
		rows = append(rows, row)
	}
	return markdown(rows)
}
