package image

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"
)

// fixture is a store whose blobs are in an OCI layout.
type fixture struct {
	*Store
	t       testing.TB
	layout  string
	started time.Time
	opened  atomic.Int64 // counts calls of Config.Blob
	before  func(ctx context.Context, digest string) error
}

// newFixture returns a store on a disk that never fills. Only the test evicts layers.
func newFixture(t testing.TB) *fixture {
	f := &fixture{t: t, layout: t.TempDir(), started: time.Now()}
	must(t, os.MkdirAll(f.blobPath(""), 0o755))
	f.open(filepath.Join(t.TempDir(), "store"))
	return f
}

func (f *fixture) open(dir string) {
	s, err := Open(Config{Dir: dir, Logger: zerolog.Nop(), Blob: f.blob})
	must(f.t, err)
	s.free = func() (int64, int64) { return 1 << 50, 1 << 50 }
	f.t.Cleanup(s.Close)
	f.Store = s
}

func (f *fixture) blob(ctx context.Context, digest string) (*os.File, error) {
	f.opened.Add(1)
	if f.before != nil {
		if err := f.before(ctx, digest); err != nil {
			return nil, err
		}
	}
	return os.Open(f.blobPath(digest))
}

func (f *fixture) blobPath(digest string) string {
	return filepath.Join(f.layout, "blobs/sha256", strings.TrimPrefix(digest, "sha256:"))
}

func digestOf(data []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(data)) }

func (f *fixture) put(data []byte) string {
	// The store may be reading an earlier copy.
	must(f.t, os.WriteFile(f.blobPath("new"), data, 0o644))
	must(f.t, os.Rename(f.blobPath("new"), f.blobPath(digestOf(data))))
	return digestOf(data)
}

func (f *fixture) putJSON(v any) string {
	data, err := json.Marshal(v)
	must(f.t, err)
	return f.put(data)
}

type object = map[string]any

func (f *fixture) config(diffIDs ...string) string {
	return f.putJSON(object{"os": "linux", "architecture": "amd64", "rootfs": object{"type": "layers", "diff_ids": diffIDs}})
}

// image stores an image of uncompressed layers, which it builds with tarOf.
func (f *fixture) image(specs ...string) (config string, layers []string) {
	for _, spec := range specs {
		layers = append(layers, f.put(tarOf(spec)))
	}
	return f.config(layers...), layers
}

func (f *fixture) try(specs ...string) (*Image, error) {
	config, layers := f.image(specs...)
	return f.Acquire(f.t.Context(), "shop", config, layers)
}

func (f *fixture) acquire(specs ...string) *Image {
	f.t.Helper()
	img, err := f.try(specs...)
	must(f.t, err)
	return img
}

// files returns the names in the store's directory.
func (f *fixture) files() (names []string) {
	entries, err := os.ReadDir(f.Dir())
	must(f.t, err)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// tarOf builds an archive from words: "dir/", "file" or "file=content", "symlink->target",
// "link=>target", "fifo|" and "device%". Any of them may end in ",MODE,UID,GID". It leaves
// out the words that tar cannot encode.
func tarOf(spec string) []byte {
	var buf bytes.Buffer
	w := tar.NewWriter(&buf)
	for i, word := range strings.Fields(spec) {
		word, attrs, _ := strings.Cut(word, ",")
		h := &tar.Header{Typeflag: tar.TypeReg, Mode: 0o755, ModTime: time.Unix(int64(1e9+1000*len(spec)+i), 0)}
		_, _ = fmt.Sscanf(attrs, "%o,%d,%d", &h.Mode, &h.Uid, &h.Gid) // all are optional
		var content string
		switch {
		case strings.Contains(word, "->"):
			h.Name, h.Linkname, _ = strings.Cut(word, "->")
			h.Typeflag = tar.TypeSymlink
		case strings.Contains(word, "=>"):
			h.Name, h.Linkname, _ = strings.Cut(word, "=>")
			h.Typeflag = tar.TypeLink
		case strings.HasSuffix(word, "/"):
			h.Name, h.Typeflag = word, tar.TypeDir
		case strings.HasSuffix(word, "|"):
			h.Name, h.Typeflag = word[:len(word)-1], tar.TypeFifo
		case strings.HasSuffix(word, "%"):
			h.Name, h.Typeflag, h.Devmajor, h.Devminor = word[:len(word)-1], tar.TypeChar, 1, 1
		default:
			h.Name, content, _ = strings.Cut(word, "=")
			h.Size = int64(len(content))
		}
		if w.WriteHeader(h) == nil {
			_, _ = w.Write([]byte(content)) // to memory
		}
	}
	_ = w.Close() // to memory
	return buf.Bytes()
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
