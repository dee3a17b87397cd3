package builder

import (
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/project"
	"github.com/covey-dev/covey/test/testenv"
)

// sized returns count entries of one size. The format gets each one's number.
func sized(format string, count int, size int64) (all []entry) {
	for i := range count {
		all = append(all, entry{File: archive.File{Name: fmt.Sprintf(format, i), Size: size}})
	}
	return all
}

func TestSplitIsBoundedAndAnAddedFileChangesFewParts(t *testing.T) {
	t.Parallel()
	for name, data := range map[string][]entry{
		"shards":       sized("model/%d.bin", 3, 3<<30),
		"many large":   sized("model/%d.bin", 1000, 9<<20),
		"medium files": sized("images/%d.jpg", 3000, 200<<10),
		"tiny files":   sized("rows/%d.json", 110_000, 10),
		"vendored":     sized("lib/x/%d.py", 5000, 2000),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			contents := func(more ...entry) map[string]bool {
				own := slices.Concat(sized("main%d.py", 1, 100), data, more)
				code, parts, err := split(own, sized("vendor/%d.so", 200, 20<<20))
				if err != nil || len(code) != 1 || len(parts) > state.MaxLayers {
					t.Fatalf("%d files in the code, %d parts, %v", len(code), len(parts), err)
				}
				all := map[string]bool{}
				files := len(code)
				for _, p := range parts {
					if files += len(p.entries); len(p.entries) > archive.MaxFiles || weightOf(p.entries) > state.MaxBlobBytes {
						t.Errorf("a part has %d files and %d bytes", len(p.entries), weightOf(p.entries))
					}
					all[fmt.Sprint(p.entries[0].Name, len(p.entries))] = true
				}
				if files != len(own)+200 {
					t.Errorf("got %d files, want %d", files, len(own)+200)
				}
				return all
			}
			before := contents()
			changed := 0
			for part := range contents(entry{File: archive.File{Name: data[1].Name + "x", Size: data[1].Size}}) {
				if !before[part] {
					changed++
				}
			}
			if changed > 2 {
				t.Errorf("%d of %d parts changed", changed, len(before))
			}
		})
	}
}

func TestSplitRefusesWhatNoBlobHolds(t *testing.T) {
	t.Parallel()
	for want, own := range map[string][]entry{"0.gguf has 4": sized("%d.gguf", 1, 4<<30), "needs 200 parts": sized("%d.bin", 200, 3<<30)} {
		if _, _, err := split(own, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestDigestIsRememberedOnlyWhileItIsSafe(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	dir := testenv.Tree(t, map[string]string{"weights": "quail"})
	from := &fileSet{path: dir, files: os.DirFS(dir)}
	entries := []entry{from.entry(archive.File{Name: "weights", Size: 5}, "")}
	pack := func(now time.Time) (_ Part, packed bool) {
		opts := Options{Dir: t.TempDir(), Packing: func(int64) func(int64) { packed = true; return func(int64) {} }}
		parts, err := packParts(t.Context(), []group{{entries: entries}}, opts, now)
		if err != nil {
			t.Fatal(err)
		}
		return parts[0], packed
	}
	read := func(p Part) (string, error) {
		r, err := p.Open()
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		content, err := io.ReadAll(r)
		return fmt.Sprintf("sha256:%x", sha256.Sum256(content)), err
	}
	old, written, _ := stamp(entries)
	later := written.Add(time.Minute)
	for i, now := range []time.Time{written, written, later} {
		if _, packed := pack(now); !packed {
			t.Fatalf("build %d trusted the digest of a young file", i)
		}
	}
	known, packed := pack(later)
	if digest, err := read(known); packed || err != nil || digest != known.Digest {
		t.Fatalf("packed again: %v; got %s and %v, want %s", packed, digest, err, known.Digest)
	}

	info, _ := os.Stat(dir + "/weights")
	testenv.Until(t, "the ctime has moved", func() bool {
		save(t, dir, "weights", "snipe")
		err := os.Chtimes(dir+"/weights", time.Time{}, info.ModTime())
		now, _, _ := stamp(entries)
		return err == nil && now != old
	})
	if changed, _ := pack(later); changed.Digest == known.Digest {
		t.Error("a file with its old size and mtime kept its digest")
	}
	if _, err := read(known); err == nil {
		t.Error("a part could be read after its file had changed")
	}
}

func TestIntegrationAdvisedCPUBuildIsInstalled(t *testing.T) {
	testenv.Slow(t)
	testenv.Program(t, "/usr/bin/python3", "-m", "pip", "--version")
	isolate(t, t.TempDir())
	usual, cpu := newRegistry(t), newRegistry(t)
	t.Setenv("PIP_INDEX_URL", usual.url+"/simple")
	t.Setenv("PIP_FIND_LINKS", "")
	usual.publishWheel("triton", "3.0", "")
	usual.publishWheel("torch", "2.9.0", "Requires-Dist: triton\n")
	usual.publishWheel("models", "1.0", "Requires-Dist: torch\n")
	cpu.publishWheel("torch", "2.9.0+cpu", "")

	var a Artifact
	a.describe(nil, []group{{entries: slices.Concat(sized("vendor/nvidia/%d.so", 1, 1<<30), sized("vendor/torch-2.9.%d.dist-info/METADATA", 1, 1))}})
	lines := strings.Split(a.Advice, "\n")
	if len(lines) != 3 {
		t.Fatalf("the advice is %q", a.Advice)
	}
	option, _, _ := strings.Cut(lines[1], "URL")
	dir := testenv.Tree(t, map[string]string{"main.py": "def handler(e, c): pass", "requirements.txt": "models\n" + option + cpu.url + "/simple\n" + lines[2]})
	code, said := makeFor(t, dir)
	deployed := unzip(t, code.Artifacts[0])
	if !project.Exists(deployed+"/vendor/torch-2.9.0+cpu.dist-info") || project.Exists(deployed+"/vendor/triton.py") {
		t.Error(said)
	}
}
