package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// row is one result. Ratio and CPURatio are relative to the baseline with the same
// callers and bytes, or zero if there is none.
type row struct {
	Name        string  `json:"name"`
	Callers     int     `json:"callers"`
	Bytes       int     `json:"bytes"`
	Value       float64 `json:"value"`
	Unit        string  `json:"unit"`
	Ratio       float64 `json:"ratio"`
	CPUUS       float64 `json:"cpu_us"`
	ClientCPUUS float64 `json:"client_cpu_us"`
	CPURatio    float64 `json:"cpu_ratio"`
	// Cells, if set, replace the other fields in the table.
	Cells []cell `json:"cells,omitempty"`
	// Series is the course of a spike, whose rate is in Callers.
	Series []latencies `json:"series,omitempty"`
	// reference marks a baseline.
	reference bool
	// host and losses belong to a comparison. Only Covey's row has losses.
	host   host
	losses string
	// spread holds the minimum and maximum across rounds, and p50 and p99 are latencies
	// in ms. They are printed but not written to the JSON file.
	spread   [2]float64
	p50, p99 float64
	note     string
}

// cell is a formatted value. Empty text means that the row has none.
type cell struct{ Column, Text string }

// cells returns the row as a line of a table.
func (x row) cells() []cell {
	cells := x.Cells
	if cells == nil {
		value := number(x.Value)
		if value == "" && x.Unit != "" {
			value = "0"
		}
		cells = []cell{
			{"callers", whole(x.Callers)},
			{"bytes", whole(x.Bytes)},
			{"value", strings.TrimSpace(value + " " + x.Unit)},
			{"range", spread(x.spread)},
			{"ratio", number(x.Ratio)},
			{"p50 ms", number(x.p50)},
			{"p99 ms", number(x.p99)},
			{"CPU µs", number(x.CPUUS)},
			{"client µs", number(x.ClientCPUUS)},
		}
	}
	return slices.Concat([]cell{{"", x.Name}}, cells, []cell{{"note", strings.Join(strings.Fields(strings.ReplaceAll(x.note, "|", "/")), " ")}})
}

// report holds the rows of each part.
type report struct {
	rows map[string][]row
	part string // of the running step
}

func (r *report) add(rows ...row) { r.rows[r.part] = append(r.rows[r.part], rows...) }

// tables formats rows as Markdown. A row whose first value is of another kind starts a new table.
func tables(rows []row) string {
	var all []string
	for len(rows) > 0 {
		n := 1
		for n < len(rows) && rows[n].cells()[1].Column == rows[0].cells()[1].Column {
			n++
		}
		all = append(all, table(rows[:n]))
		rows = rows[n:]
	}
	return strings.Join(all, "\n")
}

// table leaves out empty columns, and aligns the others so that a terminal can show them too.
func table(rows []row) string {
	var columns []string
	texts := map[string][]string{}
	for i, x := range rows {
		for _, c := range x.cells() {
			if texts[c.Column] == nil {
				columns = append(columns, c.Column)
				texts[c.Column] = make([]string, len(rows))
			}
			texts[c.Column][i] = c.Text
		}
	}
	lines := make([]string, len(rows)+2)
	for _, column := range columns {
		if slices.Max(texts[column]) == "" {
			continue
		}
		width := max(3, utf8.RuneCountInString(column))
		for _, text := range texts[column] {
			width = max(width, utf8.RuneCountInString(text))
		}
		rule := strings.Repeat("-", width-1) + ":"
		switch column { // a negative width aligns to the left
		case "":
			rule = strings.Repeat("-", width)
			width = -width
		case "note":
			rule = "----"
			width = -4
		}
		for i, text := range append([]string{column, rule}, texts[column]...) {
			lines[i] += fmt.Sprintf("| %*s ", width, text)
		}
	}
	return strings.Join(lines, "|\n") + "|\n"
}

func (r *report) write(path string) error {
	raw, err := json.MarshalIndent(r.rows, "", "  ")
	if err != nil {
		return fmt.Errorf("encode results: %w", err)
	}
	return errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, append(raw, '\n'), 0o644))
}

// count formats n with thousands separators.
func count(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%s,%03d", count(n/1000), n%1000)
}

func whole(n int) string {
	if n == 0 {
		return ""
	}
	return count(n)
}

func number(x float64) string {
	switch {
	case x == 0:
		return ""
	case x >= 100:
		return count(int(math.Round(x)))
	case x >= 10:
		return fmt.Sprintf("%.1f", x)
	default:
		return fmt.Sprintf("%.2f", x)
	}
}

func spread(s [2]float64) string {
	if s[1] == 0 || s[0] == s[1] {
		return ""
	}
	return cmp.Or(number(s[0]), "0") + "–" + number(s[1])
}

func share(n, of int) float64 { return float64(n) / float64(max(of, 1)) }

// percent rounds down, so that 100 % means all.
func percent(part float64) string { return fmt.Sprint(math.Floor(part*1e4+1e-6)/100, " %") }

func mebibytes(kib float64) string { return count(int(math.Round(kib/1024))) + " MiB" }

// median returns the median of xs, or zero if it is empty. It does not modify xs.
func median(xs []float64) float64 { return quantile(xs, 0.5) }

// medianBy returns the median of one figure of several runs.
func medianBy[T any](runs []T, value func(T) float64) float64 {
	var values []float64
	for _, run := range runs {
		values = append(values, value(run))
	}
	return median(values)
}

// quantile returns the q-quantile of xs.
func quantile(xs []float64, q float64) float64 {
	if len(xs) == 0 {
		return 0
	}
	s := slices.Sorted(slices.Values(xs))
	return s[min(int(q*float64(len(s))), len(s)-1)]
}
