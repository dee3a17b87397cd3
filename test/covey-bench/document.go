package main

import (
	"os"
	"path/filepath"

	"github.com/covey-dev/covey/internal/results"
)

// writePart puts a part's results into the document at path, and its chart next to it.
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
	return results.Write(path, part, text, stamp)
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
