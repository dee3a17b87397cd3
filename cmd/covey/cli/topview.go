package cli

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/covey-dev/covey/node/client/wire"
)

// topOrder is the selected sort order.
type topOrder struct {
	by      string // one of the names in topSorts
	reverse bool
}

// topSorts returns the columns that --sort accepts. All except name sort in descending order.
func topSorts() []string {
	return []string{"calls", "name", "inflight", "queued", "warm", "cold", "errors", "p50", "p99"}
}

// topColumn is one column of a table of rows of type T.
type topColumn[T any] struct {
	title string
	left  bool
	// minWidth fits most values, so columns do not shift between reports.
	minWidth int
	cell     func(T) string
}

func nodeColumns() []topColumn[wire.TopNode] {
	type node = wire.TopNode
	known := func(show func(node) string) func(node) string {
		return func(n node) string {
			if n.Error != "" {
				return "-"
			}
			return show(n)
		}
	}
	number := func(of func(node) int) func(node) string {
		return known(func(n node) string { return strconv.Itoa(of(n)) })
	}
	return []topColumn[node]{
		{"NODE", true, 0, func(n node) string { return n.Name }},
		{"STATE", true, 11, topNodeState},
		{"CPU", false, 4, known(func(n node) string {
			if n.CPUPercent == nil {
				return "-"
			}
			return fmt.Sprintf("%.0f%%", *n.CPUPercent)
		})},
		{"MEMORY", false, 18, known(func(n node) string {
			if n.MemoryLimitBytes <= 0 {
				return "-"
			}
			return size(n.MemoryUsedBytes) + "/" + size(n.MemoryLimitBytes)
		})},
		{"IDLE", false, 0, number(func(n node) int { return n.Idle })},
		{"BUSY", false, 0, number(func(n node) int { return n.Busy })},
		{"STARTING", false, 0, number(func(n node) int { return n.Starting })},
		{"IN FLIGHT", false, 0, number(func(n node) int { return n.InFlight })},
		{"QUEUED", false, 0, number(func(n node) int { return n.Queued })},
		{"CALLS/S", false, 0, known(func(n node) string { return rateCell(n.CallsPerSecond) })},
	}
}

// topNodeState summarizes a node's state. It distinguishes nodes that are alive in
// gossip but did not respond.
func topNodeState(n wire.TopNode) string {
	switch {
	case !n.Alive && n.Role == wire.RoleEphemeral:
		return "away"
	case !n.Alive:
		return "unreachable"
	case n.Error != "":
		return "no answer"
	case n.Draining:
		return "draining"
	case n.Leader:
		return "leader"
	default:
		return "alive"
	}
}

func functionColumns() []topColumn[wire.TopFunction] {
	type function = wire.TopFunction
	return []topColumn[function]{
		{"FUNCTION", true, 0, func(f function) string { return fmt.Sprintf("%s/%s:%d", f.App, f.Function, f.Version) }},
		{"ALIAS", true, 0, func(f function) string { return cell(strings.Join(f.Aliases, ",")) }},
		{"CALLS/S", false, 0, func(f function) string { return rateCell(f.CallsPerSecond) }},
		{"IN FLIGHT", false, 0, func(f function) string { return strconv.Itoa(f.InFlight) }},
		{"QUEUED", false, 0, func(f function) string { return strconv.Itoa(f.Queued) }},
		{"WARM", false, 8, func(f function) string {
			warm := strconv.Itoa(f.Instances)
			if f.Starting > 0 {
				warm += "+" + strconv.Itoa(f.Starting)
			}
			return fmt.Sprintf("%s on %d", warm, f.Nodes)
		}},
		{"COLD", false, 5, func(f function) string {
			if f.ColdRatio == nil {
				return "-"
			}
			return percentCell(*f.ColdRatio)
		}},
		{"ERRORS/S", false, 0, func(f function) string { return rateCell(f.ErrorsPerSecond) }},
		{"P50", false, 8, func(f function) string { return millisCell(f.P50MS) }},
		{"P99", false, 8, func(f function) string { return millisCell(f.P99MS) }},
	}
}

// rateCell formats a rate, with one decimal below 10.
func rateCell(perSecond float64) string {
	switch {
	case perSecond == 0:
		return "0"
	case perSecond < 10:
		return trimZero(strconv.FormatFloat(perSecond, 'f', 1, 64))
	default:
		return strconv.FormatFloat(perSecond, 'f', 0, 64)
	}
}

// percentCell formats a ratio without rounding a nonzero value to zero.
func percentCell(ratio float64) string {
	switch percent := 100 * ratio; {
	case percent > 0 && percent < 0.1:
		return "<0.1%"
	case percent > 0 && percent < 10:
		return trimZero(strconv.FormatFloat(percent, 'f', 1, 64)) + "%"
	default:
		return strconv.FormatFloat(math.Floor(percent), 'f', 0, 64) + "%"
	}
}

func millisCell(ms *float64) string {
	switch {
	case ms == nil:
		return "-"
	case *ms >= 10000:
		return fmt.Sprintf("%.1f s", *ms/1000)
	case *ms < 1:
		return fmt.Sprintf("%.2f ms", *ms)
	default:
		return millis(wire.Duration(time.Duration(*ms * float64(time.Millisecond))))
	}
}

// sortNodes sorts the node rows, by name if the column does not apply to nodes.
func (o topOrder) sortNodes(rows []wire.TopNode) {
	value := map[string]func(*wire.TopNode) float64{
		"calls":    func(n *wire.TopNode) float64 { return n.CallsPerSecond },
		"inflight": func(n *wire.TopNode) float64 { return float64(n.InFlight) },
		"queued":   func(n *wire.TopNode) float64 { return float64(n.Queued) },
		"warm":     func(n *wire.TopNode) float64 { return float64(n.Idle + n.Busy) },
	}[o.by]
	sortTop(o, rows, value, func(n *wire.TopNode) string { return n.Name + " " + n.ID })
}

func (o topOrder) sortFunctions(rows []wire.TopFunction) {
	or := func(p *float64) float64 {
		if p == nil {
			return -1
		}
		return *p
	}
	value := map[string]func(*wire.TopFunction) float64{
		"calls":    func(f *wire.TopFunction) float64 { return f.CallsPerSecond },
		"inflight": func(f *wire.TopFunction) float64 { return float64(f.InFlight) },
		"queued":   func(f *wire.TopFunction) float64 { return float64(f.Queued) },
		"warm":     func(f *wire.TopFunction) float64 { return float64(f.Instances) },
		"cold":     func(f *wire.TopFunction) float64 { return or(f.ColdRatio) },
		"errors":   func(f *wire.TopFunction) float64 { return f.ErrorsPerSecond },
		"p50":      func(f *wire.TopFunction) float64 { return or(f.P50MS) },
		"p99":      func(f *wire.TopFunction) float64 { return or(f.P99MS) },
	}[o.by]
	sortTop(o, rows, value, func(f *wire.TopFunction) string { return fmt.Sprintf("%s/%s:%020d", f.App, f.Function, f.Version) })
}

// sortTop sorts by descending value and then by name, so idle rows keep their
// positions.
func sortTop[T any](o topOrder, rows []T, value func(*T) float64, name func(*T) string) {
	slices.SortStableFunc(rows, func(a, b T) int {
		order := 0
		byName := cmp.Compare(name(&a), name(&b))
		switch {
		case value != nil:
			order = cmp.Compare(value(&b), value(&a))
		case o.by == "name":
			order = byName
		}
		if o.reverse {
			order = -order
		}
		return cmp.Or(order, byName)
	})
}

// topTable lays out rows under their titles.
func topTable[T any](columns []topColumn[T], rows []T) []string {
	lines := make([]string, len(rows)+1)
	for _, column := range columns {
		cells := []string{column.title}
		for _, row := range rows {
			cells = append(cells, column.cell(row))
		}
		width := column.minWidth
		for _, text := range cells {
			width = max(width, utf8.RuneCountInString(text))
		}
		if column.left {
			width = -width
		}
		for i, text := range cells {
			lines[i] += fmt.Sprintf("%*s  ", width, text)
		}
	}
	for i := range lines {
		lines[i] = strings.TrimRight(lines[i], " ")
	}
	return lines
}

// topLines renders a report.
func topLines(top *wire.Top, order topOrder) []string {
	order.sortNodes(top.Nodes)
	order.sortFunctions(top.Functions)
	lines := []string{fmt.Sprintf("cluster %.8s · leader %s · %d of %d nodes alive · %s calls/s · %d in flight · %d queued",
		top.ClusterID, cell(cmp.Or(top.Leader, "none")), top.Alive, len(top.Nodes), rateCell(top.CallsPerSecond), top.InFlight, top.Queued)}
	if len(top.Missing) > 0 {
		lines = append(lines, "no answer from "+strings.Join(top.Missing, ", ")+": totals are incomplete")
	}
	functions := []string{"No function was called in this interval, and none has instances."}
	if len(top.Functions) > 0 {
		functions = topTable(functionColumns(), top.Functions)
	}
	blank := []string{""}
	return slices.Concat(lines, blank, topTable(nodeColumns(), top.Nodes), blank, functions)
}

func trimZero(s string) string { return strings.TrimSuffix(s, ".0") }
