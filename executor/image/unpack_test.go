package image

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/test/testenv"
)

func gzipOf(data []byte) []byte {
	var buf bytes.Buffer
	w := gzip.NewWriter(&buf)
	_, _ = w.Write(data) // to memory
	_ = w.Close()
	return buf.Bytes()
}

// headerOf returns an archive that ends after one header.
func headerOf(h tar.Header) []byte {
	var buf bytes.Buffer
	_ = tar.NewWriter(&buf).WriteHeader(&h) // the tests would fail
	return buf.Bytes()
}

func TestCompressedLayers(t *testing.T) {
	t.Parallel()
	f, plain := newFixture(t), tarOf("f=content")
	z, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	must(t, err)
	for name, blob := range map[string][]byte{
		"gzip": gzipOf(plain), "gzip in parts": append(gzipOf(plain[:700]), gzipOf(plain[700:])...),
		"zstd": z.EncodeAll(plain, nil), "zstd after a skippable frame": z.EncodeAll(plain, []byte("\x50\x2a\x4d\x18\x01\x00\x00\x00x")),
	} {
		img, err := f.Acquire(t.Context(), "shop", f.config(digestOf(plain)), []string{f.put(blob)})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got, err := os.ReadFile(filepath.Join(f.Dir(), img.Dirs[0], "f")); string(got) != "content" {
			t.Errorf("%s: read %q, %v", name, got, err)
		}
	}
}

// small makes bombs cheap to test.
func small() limits { return limits{bytes: 1 << 20, entries: 100, remembered: 50, steps: 1000} }

type refusal struct {
	blob []byte
	want string
}

func refusals() []refusal {
	return []refusal{
		{tarOf("../f"), "leaves the image's root"},
		{tarOf("/a/../../f"), "leaves the image's root"},
		{tarOf("l=>../f"), "leaves the image's root"},
		{tarOf("l=>/etc/passwd"), "not a file in the image"},
		{tarOf("s->/etc l=>s/passwd"), "not a file in the image"},
		{tarOf("d/ l=>d"), "not a file in the image"},
		{tarOf("f f=>f"), "not a file in the image"},
		{tarOf("a->b b->a a/f"), "too many symbolic links"},
		{tarOf("f f/g"), "not a directory"},
		{tarOf(".->/"), "root must be a directory"},
		{tarOf("l->"), "empty or too long"},
		{tarOf("d/.wh..."), "names no file"},
		{tarOf(".wh."), "names no file"},
		{tarOf(strings.Repeat("n", 256)), "longer than 255"},
		{tarOf(strings.Repeat(strings.Repeat("n", 250)+"/", 9)), "longer than 2048"},
		{tarOf(strings.Repeat("f ", 101)), "more than 100 files"},
		{tarOf(strings.Repeat("d/", 51)), "too many directories"},
		{tarOf("l->" + strings.Repeat("./", 600) + " l/f l/g"), "too many steps"},
		{headerOf(tar.Header{Name: "f", Size: 1<<63 - 1}), "more than 1 MiB"},
		{headerOf(tar.Header{Name: "f", Size: 10}), "unexpected EOF"},
		{headerOf(tar.Header{Name: "f", Typeflag: 'Z'}), "unknown type"},
		{gzipOf(make([]byte, 3<<20)), "larger than an image may be"},
		{[]byte("\x28\xb5\x2f\xfd\x00\xa0\x01\x00\x00"), "exceed"},             // a window of 1 GiB
		{[]byte("\x28\xb5\x2f\xfd\xa0\x00\x00\x00\x40\x01\x00\x00"), "exceed"}, // a single segment of 1 GiB
		{[]byte("BZh91AY&SY"), "plain, gzip or zstd"},
	}
}

func TestHostileLayersAreRefused(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.limits = small()
	for _, tc := range refusals() {
		f.opened.Store(0)
		for range 2 {
			_, err := f.Acquire(t.Context(), "shop", f.config(digestOf(tc.blob)), []string{f.put(tc.blob)})
			if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), tc.want) || len(f.files()) > 0 || f.opened.Load() != 2 {
				t.Errorf("got %v and the files %v from %d blobs, want %q", err, f.files(), f.opened.Load(), tc.want)
			}
		}
	}
	if _, err := f.try(strings.Repeat("f ", 60), strings.Repeat("g ", 60)); !errors.Is(err, ErrInvalid) {
		t.Errorf("got %v for layers that together exceed a limit", err)
	}
}

func TestAttributesAreMadeHarmless(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	blob := f.put(append(headerOf(tar.Header{Name: "d/", Typeflag: tar.TypeDir, PAXRecords: map[string]string{
		"SCHILY.xattr.trusted.overlay.redirect": "/etc", "SCHILY.xattr.user.overlay.redirect": "/etc",
	}}), tarOf("d/f,6755,100000,70000 d/mem%")...))
	img, err := f.Acquire(t.Context(), "shop", f.config(blob), []string{blob})
	must(t, err)
	d := filepath.Join(f.Dir(), img.Dirs[0], "d")
	for _, name := range []string{"trusted.overlay.redirect", "user.overlay.redirect"} {
		if _, err := unix.Lgetxattr(d, name, nil); err == nil {
			t.Errorf("kept %s", name)
		}
	}
	if _, err := os.Lstat(d + "/mem"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the device: %v", err)
	}
	var st syscall.Stat_t
	must(t, syscall.Lstat(d+"/f", &st))
	if st.Mode&0o7777 != 0o755 || f.privileged && (st.Uid != nobody || st.Gid != nobody) {
		t.Errorf("the file has the mode %o and belongs to %d:%d", st.Mode, st.Uid, st.Gid)
	}
}

// ext4 allows 65,000 links to a file.
func TestSoakImageCannotUseUpTheLinksOfASharedFile(t *testing.T) {
	testenv.Slow(t)
	f := newFixture(t)
	var links strings.Builder
	for i := range 66_000 {
		fmt.Fprintf(&links, "%d=>f ", i)
	}
	f.acquire("f=content", links.String())
	if got, err := os.ReadFile(filepath.Join(f.Dir(), f.acquire("f=content", "l=>f").Dirs[0], "l")); string(got) != "content" {
		t.Errorf("read %q, %v", got, err)
	}
}

// FuzzArchive mutates the bytes of a layer.
func FuzzArchive(f *testing.F) {
	for _, tc := range refusals() {
		f.Add(tc.blob)
	}
	f.Add(tarOf("d/ d/g=1 out/f l=>d/f .wh.lib d/.wh..wh..opq p| dev%"))
	f.Fuzz(func(t *testing.T, blob []byte) {
		checkContained(t, tarOf("d/ d/f lib->d out->../../outside"), blob)
	})
}

// FuzzEntries mutates the entries of two layers, which a checksum protects from FuzzArchive.
func FuzzEntries(f *testing.F) {
	f.Add("d/ d/f lib->d", "lib/g h=>lib/f .wh.d d/.wh..wh..opq lib/ d=1,4755 p| d%")
	f.Add("out->../../outside", "out/secret=x out/.wh.secret out/.wh..wh..opq out/,777")
	f.Add("", "s->../../outside/secret,777 l=>s,777 s=x a/b/ a->../../outside a/secret,0")
	f.Add("a/,0 a/b/,0 a/b/f,0", "a/b/g=>a/b/f a->. a/a/a/.wh.a")
	f.Fuzz(func(t *testing.T, lower, upper string) { checkContained(t, tarOf(lower), tarOf(upper)) })
}

// checkContained unpacks layers next to a directory named outside. They must either be
// invalid or harmless.
func checkContained(t *testing.T, blobs ...[]byte) {
	f := newFixture(t)
	f.limits = small()
	parent := filepath.Dir(f.Dir())
	must(t, os.Mkdir(parent+"/outside", 0o755))
	must(t, os.WriteFile(parent+"/outside/secret", []byte("secret"), 0o644))
	outside := func() (list string) {
		must(t, filepath.Walk(parent, func(path string, info fs.FileInfo, err error) error {
			if err != nil {
				return err
			}
			st := info.Sys().(*syscall.Stat_t)
			switch mode := info.Mode(); {
			case !strings.HasPrefix(path, f.Dir()):
				list += fmt.Sprintln(path, mode, info.Size(), info.ModTime(), st.Nlink, st.Uid, st.Gid)
			case st.Rdev != 0, !mode.IsDir() && mode&(fs.ModeSetuid|fs.ModeSetgid) != 0, strings.HasPrefix(path, f.path("partial")):
				t.Errorf("left %s, %v", path, mode)
			}
			return nil
		}))
		return list
	}
	before := outside()
	var digests []string
	for _, blob := range blobs {
		digests = append(digests, f.put(blob))
	}
	if _, err := f.Acquire(t.Context(), "shop", f.config(digests...), digests); err != nil && !errors.Is(err, ErrInvalid) {
		t.Errorf("the node got the blame: %v", err)
	}
	if after := outside(); after != before || len(f.files()) != 2*len(f.layers) {
		t.Errorf("the store has %v, and outside it\n%sbecame\n%s", f.files(), before, after)
	}
}
