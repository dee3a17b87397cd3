package archive

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"strings"
	"testing"
	"testing/fstest"
)

func TestUnpackedSize(t *testing.T) {
	t.Parallel()
	content := strings.Repeat("x", 1<<20)
	var layer bytes.Buffer
	compressed := gzip.NewWriter(&layer)
	files := tar.NewWriter(compressed)
	if err := errors.Join(files.AddFS(fstest.MapFS{"a/b/c": {Data: []byte(content)}, "a/d": {}}), files.Close(), compressed.Close()); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name        string
		blob        []byte
		limit, want uint64
	}{
		{"zip", archiveOf(t, item{name: "a/b/c", content: content}, item{name: "a/d"}), 1 << 30, 1<<20 + 4*entryBytes},
		{"layer", layer.Bytes(), 1 << 30, 1<<20 + 4*entryBytes},
		{"beyond the limit", layer.Bytes(), entryBytes, 2 * entryBytes},
		{"program", []byte(content), 1 << 30, 0},
	} {
		if got, err := UnpackedSize(t.Context(), bytes.NewReader(c.blob), int64(len(c.blob)), c.limit); got != c.want || err != nil {
			t.Errorf("%s: got %d and %v, want %d", c.name, got, err, c.want)
		}
	}
}
