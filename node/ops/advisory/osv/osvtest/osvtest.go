// Package osvtest makes up OSV archives and code, for tests and benchmarks.
package osvtest

import (
	"archive/zip"
	"bytes"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"
)

// Record returns an OSV record, modified now, that affects every version before fixed.
func Record(id, ecosystem, name, fixed, severity string) string {
	return fmt.Sprintf(`{"id":%q,"modified":%q,"summary":"A flaw in %s","database_specific":{"severity":%q},"affected":[`+
		`{"package":{"ecosystem":%q,"name":%[3]q},"ranges":[{"type":"ECOSYSTEM","events":[{"introduced":"0"},{"fixed":%[6]q}]}]}]}`,
		id, time.Now().UTC().Format(time.RFC3339), name, severity, ecosystem, fixed)
}

// Archive returns a zip of records, laid out like OSV's.
func Archive(records ...string) []byte {
	files := map[string]string{}
	for i, r := range records {
		files[fmt.Sprintf("%d.json", i)] = r
	}
	return Zip(files)
}

// Zip returns a zip with the given contents, by path.
func Zip(files map[string]string) []byte {
	var out bytes.Buffer // writing to it cannot fail
	zw := zip.NewWriter(&out)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		w, _ := zw.Create(name)
		_, _ = io.WriteString(w, files[name])
	}
	_ = zw.Close()
	return out.Bytes()
}
