package sweep

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cmd/covey-sim/sim"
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

// Sweeps varies one parameter at a time, and returns the results as Markdown. Unless dir is empty,
// it also writes charts to dir/figures.
func Sweeps(o Options, dir string) (string, error) {
	rs, err := run(o, cells(o))
	if err != nil {
		return "", err
	}
	slowdowns := rs.sweeps(func(r *sim.Report) string { return number(r.Geometric) })
	colds := rs.sweeps(func(r *sim.Report) string { return percent(r.Cold) })
	text := fmt.Sprintf("Geometric mean of p99 slowdown:\n\n%s\n%s\nCold calls:\n\n%s", slowdowns, rs.losses(), colds)
	if dir == "" {
		return text, nil
	}
	for _, group := range []string{"nodes", "load", "staleness", "failures"} {
		name := "figures/sim-" + group + ".svg"
		if err := os.WriteFile(filepath.Join(dir, name), []byte(rs.chart(group)), 0o644); err != nil {
			return "", fmt.Errorf("write chart: %w", err)
		}
		text += fmt.Sprintf("\n![geometric mean over %s](%s)\n", group, name)
	}
	return text, nil
}

// losses lists the cells in which a policy that could be built does better than Covey's.
func (rs *results) losses() string {
	var list strings.Builder
	for _, res := range rs.list {
		practical := res.reports[:len(res.reports)-1]
		best := slices.MinFunc(practical, func(a, b *sim.Report) int { return cmp.Compare(a.Geometric, b.Geometric) })
		if covey := practical[0]; best != covey {
			fmt.Fprintf(&list, "- %s: %s has %s, and Covey %s.\n", res.name(), best.Policy, number(best.Geometric), number(covey.Geometric))
		}
	}
	if list.Len() == 0 {
		return "Leaving the central queue aside, no policy has a lower geometric mean than Covey's.\n"
	}
	return "Where Covey loses, leaving the central queue aside:\n\n" + list.String()
}

// columns defines the columns of the main table.
var columns = []struct {
	head string
	of   func(r, central *sim.Report) string
}{
	{"policy", func(r, _ *sim.Report) string { return r.Policy }},
	{"geo. mean p99", func(r, _ *sim.Report) string { return number(r.Geometric) }},
	{"to central", func(r, b *sim.Report) string { return fmt.Sprintf("%+.0f %%", 100*(r.Geometric/b.Geometric-1)) }},
	{"p50", func(r, _ *sim.Report) string { return number(r.P50) }},
	{"p99", func(r, _ *sim.Report) string { return number(r.P99) }},
	{"p99.9", func(r, _ *sim.Report) string { return number(r.P999) }},
	{"cold calls", func(r, _ *sim.Report) string { return percent(r.Cold) }},
	{"cold by function", func(r, _ *sim.Report) string { return percent(r.ColdFunctions) }},
	{"imbalance", func(r, _ *sim.Report) string { return number(r.Imbalance) }},
	{"busy CPU", func(r, _ *sim.Report) string { return percent(r.Utilization) }},
	{"forwards", func(r, _ *sim.Report) string { return percent(r.Forwards) }},
	{"refusals", func(r, _ *sim.Report) string { return percent(r.Refusals) }},
	{"sent away", func(r, _ *sim.Report) string { return percent(r.Busy) }},
	{"messages", func(r, _ *sim.Report) string { return number(r.Messages) }},
	{"starts/s", func(r, _ *sim.Report) string { return number(r.Starts) }},
	{"evictions/s", func(r, _ *sim.Report) string { return number(r.Evictions) }},
	{"busy memory", func(r, _ *sim.Report) string { return percent(r.BusyMemory / max(r.Memory, 1)) }},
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

// sweeps returns a table with one value for each cell and policy.
func (rs *results) sweeps(value func(*sim.Report) string) string {
	rows := [][]string{{"cell", "nodes", "load"}}
	for _, r := range rs.list[0].reports {
		rows[0] = append(rows[0], r.Policy)
	}
	for i := range rs.list {
		res := &rs.list[i]
		row := []string{res.name(), fmt.Sprint(res.nodes), fmt.Sprintf("%.0f %%", 100*res.load)}
		for _, r := range res.reports {
			row = append(row, value(r))
		}
		rows = append(rows, row)
	}
	return markdown(rows)
}

// color returns the line color of the ith policy.
func color(i int) string {
	colors := []string{"#d62728", "#7f7f7f", "#c7c7c7", "#1f77b4", "#aec7e8", "#2ca02c", "#98df8a", "#9467bd", "#ff7f0e", "#8c564b", "#000000"}
	return colors[i%len(colors)]
}

// chart returns an SVG that plots the geometric mean against a group's parameter on a
// log scale, or "" if the group has fewer than two cells.
func (rs *results) chart(group string) string {
	var cells []*result
	for i := range rs.list {
		if rs.list[i].group == group {
			cells = append(cells, &rs.list[i])
		}
	}
	if len(cells) < 2 {
		return ""
	}
	const width, height, left, top, right, bottom = 720, 400, 50, 30, 170, 40
	highest := 2.0
	for _, c := range cells {
		for _, r := range c.reports {
			highest = max(highest, r.Geometric)
		}
	}
	x := func(i int) float64 { return left + float64(i)*(width-left-right)/float64(len(cells)-1) }
	y := func(v float64) float64 {
		return height - bottom - math.Log(max(v, 1))/math.Log(highest)*(height-top-bottom)
	}
	var b strings.Builder
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" font-family="sans-serif" font-size="11">`+"\n", width, height)
	fmt.Fprintf(&b, `<rect width="100%%" height="100%%" fill="white"/><text x="%d" y="16" font-size="13">geometric mean of p99 slowdown over %s</text>`+"\n", left, group)
	for v := 1.0; v <= highest; v *= 2 {
		fmt.Fprintf(&b, `<path d="M%d %.1fH%d" stroke="#ddd"/><text x="%d" y="%.1f" text-anchor="end">%.0f</text>`+"\n", left, y(v), width-right, left-6, y(v)+4, v)
	}
	for i, c := range cells {
		fmt.Fprintf(&b, `<text x="%.1f" y="%d" text-anchor="middle">%v %s</text>`+"\n", x(i), height-bottom+18, c.at, c.unit)
	}
	ends := cells[len(cells)-1].reports
	order := make([]int, len(ends))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, c int) int { return -cmp.Compare(ends[a].Geometric, ends[c].Geometric) })
	for rank, p := range order {
		var points []string
		for i, c := range cells {
			points = append(points, fmt.Sprintf("%.1f,%.1f", x(i), y(c.reports[p].Geometric)))
		}
		stroke := 1.5
		if p == 0 {
			stroke = 3
		}
		fmt.Fprintf(&b, `<polyline points="%s" fill="none" stroke="%s" stroke-width="%.1f"/>`+"\n", strings.Join(points, " "), color(p), stroke)
		fmt.Fprintf(&b, `<text x="%d" y="%d" fill="%s">%s %s</text>`+"\n", width-right+14, top+20+rank*18, color(p), ends[p].Policy, number(ends[p].Geometric))
	}
	b.WriteString("</svg>\n")
	return b.String()
}
