package sbom

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"io"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/klauspost/compress/zstd"
)

// tarOf takes entries as NAME=CONTENT, NAME>TARGET for a hard link, or DIRECTORY/.
func tarOf(entries ...string) string {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, entry := range entries {
		name, content, _ := strings.Cut(entry, "=")
		h := &tar.Header{Name: name, Size: int64(len(content))}
		if name, target, ok := strings.Cut(name, ">"); ok {
			h = &tar.Header{Name: name, Linkname: target, Typeflag: tar.TypeLink}
		}
		_ = w.WriteHeader(h)
		_, _ = io.WriteString(w, content)
	}
	_ = w.Close()
	return out.String()
}

func readImage(t testing.TB, layers ...string) *Inventory {
	t.Helper()
	inv, err := ReadImage(t.Context(), layers, func(layer string) (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(layer)), nil }, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return inv
}

func TestReadImageListsTheFinalTree(t *testing.T) {
	t.Parallel()
	egg := func(file, version string) string { return file + ".egg-info=Name: x\nVersion: " + version }
	base := tarOf("lib/", egg("lib/x", "1"))
	var gzipped bytes.Buffer
	w := gzip.NewWriter(&gzipped)
	_, _ = io.WriteString(w, base)
	_ = w.Close()
	encoder, _ := zstd.NewWriter(nil)
	const first, second = "pkg:pypi/x@1 /lib/x.egg-info", "pkg:pypi/x@2 /lib/y.egg-info"
	jar := zipOf(files{"META-INF/maven/g/a/pom.properties": "groupId=g\nartifactId=a\nversion=1\n"})
	for _, tc := range []struct {
		name         string
		layers, want []string
		incomplete   bool
	}{
		{name: "gzip and zstd", layers: []string{gzipped.String(), string(encoder.EncodeAll([]byte(tarOf(egg("./lib/y", "2"))), nil))}, want: []string{first, second}},
		{name: "overwritten", layers: []string{base, tarOf(egg("lib/x", "2"))}, want: []string{"pkg:pypi/x@2 /lib/x.egg-info"}},
		{name: "file deleted", layers: []string{base, tarOf("lib/.wh.x.egg-info")}},
		{name: "directory deleted", layers: []string{base, tarOf(".wh.lib")}},
		{name: "directory replaced by a file", layers: []string{base, tarOf("lib")}},
		{name: "directory repeated, similar name deleted", layers: []string{base, tarOf("lib/", ".wh.li")}, want: []string{first}},
		{name: "opaque keeps its own layer", layers: []string{base, tarOf(egg("lib/y", "2"), "lib/.wh..wh..opq")}, want: []string{second}},
		{name: "one copy remains", layers: []string{tarOf(egg("a/x", "1")), base, tarOf(".wh.a")}, want: []string{first}},
		{name: "hard link outlives its target", layers: []string{tarOf(egg("cache/x", "1"), "lib/x.egg-info>cache/x.egg-info"), tarOf(".wh.cache")}, want: []string{first}},
		{name: "hard link to an unread file", layers: []string{tarOf("store/1=Name: x", "x.egg-info>store/1")}, incomplete: true},
		{name: "jar", layers: []string{tarOf("a.jar=" + jar)}, want: []string{"pkg:maven/g/a@1 /a.jar"}},
		{name: "damaged layer", layers: []string{base, "not a tar archive"}, want: []string{first}, incomplete: true},
	} {
		inv := readImage(t, tc.layers...)
		if diff := cmp.Diff(tc.want, lines(inv)); diff != "" || (inv.Incomplete != "") != tc.incomplete {
			t.Errorf("%s: incomplete %q; packages (-want +got):\n%s", tc.name, inv.Incomplete, diff)
		}
	}
}

func FuzzReadImage(f *testing.F) {
	f.Add(tarOf("a/x.egg-info=Name: x", "b>a/x.egg-info"), tarOf("a/.wh..wh..opq", ".wh.b"))
	f.Fuzz(func(t *testing.T, lower, upper string) { readImage(t, lower, upper) })
}
