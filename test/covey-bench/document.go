package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/covey-dev/covey/internal/results"
)

// writePart puts a part's results into the document at path, and its chart next to it. A part for which
// the document has no place is only printed.
func (r *report) writePart(path, part, stamp string) error {
	rows := r.rows[part]
	text := tables(rows) + lossList(rows)
	charts := map[string]func([]row) string{"spike": spikeChart, "paths": pathsChart}
	if draw := charts[part]; draw != nil {
		file := "figures/" + part + ".svg"
		if err := os.WriteFile(filepath.Join(filepath.Dir(path), file), []byte(draw(rows)), 0o644); err != nil {
			return err
		}
		text = "![A chart of the table below](" + file + ")\n\n" + text
	}
	if err := results.Write(path, part, text, stamp); !errors.Is(err, results.ErrNoPlace) {
		return err
	}
	fmt.Printf("%s has no table for the part %s\n", path, part)
	return nil
}

// lossList returns the rows' losses as a Markdown list, or "" if they have none.
func lossList(rows []row) (list string) {
	for _, x := range rows {
		if x.losses != "" {
			list += "- " + x.losses + "\n"
		}
	}
	if list == "" {
		return ""
	}
	return "\nWhere Covey loses:\n\n" + list
}
