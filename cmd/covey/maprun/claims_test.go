package maprun

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins/frame"
)

var (
	// fitNames include those of the inputs, so that named results meet unnamed ones.
	fitNames     = []string{"000001", "000002", "a", "b", "d/a", "d/b", "-rf", "line\nbreak", "\xff", ".hidden"}
	hostileNames = []string{"../outside", "/outside", "d/../../outside", ".", "a//b", ".covey-map", ".covey-map-partial/result", ".git/config", strings.Repeat("n", 300)}
	errKilled    = errors.New("killed")
)

// answer is what the function returns for an input: an unnamed result if it has no names.
type answer struct {
	names   []string
	content string
}

func drawAnswer(t *rapid.T, number uint32, version int) answer {
	name := rapid.SampledFrom(slices.Concat(fitNames, fitNames, fitNames, hostileNames))
	return answer{rapid.SliceOfNDistinct(name, 0, 3, rapid.ID).Draw(t, "names"), fmt.Sprint("input ", number, " version ", version)}
}

// files returns the result's files, or nil if one name is hostile.
func (a answer) files(number uint32) map[string]string {
	if len(a.names) == 0 {
		return map[string]string{fmt.Sprintf("%06d", number): a.content}
	}
	files := map[string]string{}
	for _, name := range a.names {
		if slices.Contains(hostileNames, name) {
			return nil
		}
		files[name] = a.content
	}
	return files
}

func (a answer) result(in client.MapInput, opts *client.MapOptions) client.MapResult {
	r := client.MapResult{Number: in.Number, Saved: in.Saved, Digest: opts.Digest(in), Call: new(wire.Invocation), Body: []byte(a.content)}
	if len(a.names) == 1 {
		r.Call.Name = frame.EscapeName(a.names[0])
	} else if len(a.names) > 1 {
		var packed bytes.Buffer
		archive := tar.NewWriter(&packed)
		for _, name := range a.names {
			_ = archive.WriteHeader(&tar.Header{Name: name, Size: int64(len(a.content)), Format: tar.FormatGNU})
			_, _ = archive.Write(r.Body)
		}
		_ = archive.Close()
		r.Body = packed.Bytes()
		r.Call.ContentType = frame.TypeFiles
	}
	r.SHA256 = sha256.Sum256(r.Body)
	return r
}

// mortalFolder stops after some changes, also in the middle of a result.
type mortalFolder struct {
	*outFolder
	changes int
}

func (f *mortalFolder) change(do func() error) error {
	f.changes--
	if f.changes < 0 {
		return errKilled
	}
	return do()
}

func (f *mortalFolder) saveFiles(ctx context.Context, files []file) error {
	for i := range files {
		if err := f.change(func() error { return f.outFolder.saveFiles(ctx, files[i:i+1]) }); err != nil {
			return err
		}
	}
	return nil
}

func (f *mortalFolder) remove(ctx context.Context, name string) error {
	return f.change(func() error { return f.outFolder.remove(ctx, name) })
}

// runPart runs the inputs in a drawn order, until it is killed after that many changes. It returns the inputs that have failed.
func runPart(t *rapid.T, dir string, answers map[uint32]answer, changes int) (failed map[uint32]bool) {
	folder := &outFolder{dir: dir}
	journal, _, err := folder.open()
	if err != nil {
		t.Fatal(err)
	}
	defer journal.file.Close() // a killed command flushes nothing
	m := &Run{source: &source{Config: &Config{OutDir: dir}}, opts: new(client.MapOptions), journal: journal, earlier: journal.origin, to: &mortalFolder{folder, changes}}
	if err := journal.begin(origin{Run: "run"}); err != nil {
		t.Fatal(err)
	}
	failed = map[uint32]bool{}
	unread := slices.Sorted(maps.Keys(answers))
	var running []client.MapInput
	for len(unread)+len(running) > 0 {
		if len(running) == 0 || len(unread) > 0 && rapid.Bool().Draw(t, "read") {
			in := client.MapInput{Number: unread[0], Body: []byte(answers[unread[0]].content)}
			m.prepare(&in)
			running = append(running, in)
			unread = unread[1:]
			continue
		}
		at := rapid.IntRange(0, len(running)-1).Draw(t, "finished")
		in := running[at]
		running = slices.Delete(running, at, at+1)
		err := m.Record(t.Context(), answers[in.Number].result(in, m.opts), Outcome{}, func(report Report) error {
			for _, rejected := range report.Rejected {
				failed[rejected.Number] = true
			}
			return nil
		})
		if errors.Is(err, errKilled) {
			return nil
		} else if err != nil {
			t.Fatal(err)
		}
	}
	if m.rejected != len(failed) {
		t.Fatalf("%d rejections are counted for the inputs %v", m.rejected, failed)
	}
	if err := journal.flush(); err != nil {
		t.Fatal(err)
	}
	return failed
}

// readTree returns all files below top, apart from the journal's.
func readTree(t *rapid.T, top string) map[string]string {
	files := map[string]string{}
	err := filepath.WalkDir(top, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || strings.HasPrefix(path, top+"/out/"+journalFile) {
			return err
		}
		content, err := os.ReadFile(path)
		files[strings.TrimPrefix(path, top+"/out/")] = string(content)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func TestFolderHasExactlyTheResultsThatShareNoName(t *testing.T) {
	t.Parallel()
	parent := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		top, err := os.MkdirTemp(parent, "")
		if err != nil {
			t.Fatal(err)
		}
		defer os.RemoveAll(top)
		answers := map[uint32]answer{}
		var failed map[uint32]bool
		kills := rapid.SliceOfN(rapid.IntRange(0, 8), 0, 3).Draw(t, "kills")
		for part, changes := range append(kills, 1000) {
			for number := uint32(1); number <= 4; number++ {
				if part == 0 || rapid.IntRange(0, 3).Draw(t, "changed") == 0 {
					answers[number] = drawAnswer(t, number, part)
				}
			}
			failed = runPart(t, top+"/out", answers, changes)
			for name, content := range readTree(t, top) {
				if !strings.HasPrefix(content, "input ") || len(content) != len(answers[1].content) || filepath.IsAbs(name) {
					t.Fatalf("after part %d, %q has %q", part, name, content)
				}
			}
		}
		writers := map[string]int{}
		for number, a := range answers {
			for name := range a.files(number) {
				writers[name]++
			}
		}
		want := map[string]string{}
		for number, a := range answers {
			files := a.files(number)
			fails := files == nil || slices.ContainsFunc(slices.Collect(maps.Keys(files)), func(name string) bool { return writers[name] > 1 })
			if fails != failed[number] {
				t.Fatalf("input %d of %v has failed: %t", number, answers, failed[number])
			}
			if !fails {
				maps.Copy(want, files)
			}
		}
		if got := readTree(t, top); !maps.Equal(got, want) {
			t.Fatalf("the folder has %q, want %q", got, want)
		}
	})
}

// A function can find two names with one hash in about 2^32 tries.
func TestNamesWithOneHashFailBothInputs(t *testing.T) {
	t.Parallel()
	folder := &outFolder{dir: t.TempDir()}
	journal, _, err := folder.open()
	if err != nil {
		t.Fatal(err)
	}
	defer journal.file.Close()
	m := &Run{source: &source{Config: &Config{OutDir: folder.dir}}, journal: journal, to: folder}
	m.claims.owners = map[uint64]*owner{shortHash([]byte("b")): {input: "000001", names: []string{"a"}}}
	rejected, err := m.claimNames(t.Context(), client.MapResult{Number: 2, Call: new(wire.Invocation)}, []string{"b"})
	if err != nil || len(rejected) != 2 {
		t.Errorf("rejected %v with the error %v, want both inputs", rejected, err)
	}
}

func FuzzReadArchive(f *testing.F) {
	f.Add(answer{[]string{"a", "d/b"}, "text"}.result(client.MapInput{}, new(client.MapOptions)).Body)
	f.Fuzz(func(t *testing.T, data []byte) {
		files, _ := readArchive(io.NewSectionReader(bytes.NewReader(data), 0, int64(len(data))))
		var total int64
		for _, file := range files {
			total += file.content.Size()
		}
		if total > int64(len(data)) {
			t.Errorf("an archive of %d bytes has files of %d", len(data), total)
		}
	})
}
