package setting

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Row is a setting as people read it.
type Row struct {
	Label string
	// Value prints well with %v.
	Value any
	Help  string
}

// Rows returns the settings that spec has set. spec points to an API type. A map gets a row for each of its names.
func (l List) Rows(spec any) (rows []Row) {
	fields := StructOf(spec)
	for _, s := range l {
		if !fields.Has(s) || fields.Read(s) != nil {
			continue
		}
		row := Row{Label: strings.ReplaceAll(s.Flag(), "-", " "), Value: s.Get(), Help: s.Help}
		switch value := row.Value.(type) {
		case *uint32:
			row.Value = *value
		case *bool:
			row.Value = *value
		case []string:
			row.Value = strings.Join(value, ", ")
		case map[string]string:
			for _, name := range slices.Sorted(maps.Keys(value)) {
				rows = append(rows, Row{Label: fmt.Sprint(row.Label, " ", name), Value: value[name]})
			}
			continue
		}
		rows = append(rows, row)
	}
	return rows
}
