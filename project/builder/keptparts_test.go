package builder

import (
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/test/testenv"
)

func TestAKeptPartFollowsEachOfItsInputs(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	dir := testenv.Tree(t, map[string]string{"a": "1"})
	from, file, into := &fileSet{path: dir, files: os.DirFS(dir)}, archive.File{Name: "a", Size: 1}, ""
	pack := func() (digest string, packed bool) {
		opts := Options{Dir: t.TempDir(), KeepParts: true, Packing: func(int64) func(int64) { packed = true; return func(int64) {} }}
		parts, err := packParts(t.Context(), []group{{entries: []entry{from.entry(file, into)}}}, opts, time.Now().Add(time.Hour))
		if err != nil {
			t.Fatal(err)
		}
		r, err := parts[0].Open()
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		content, _ := io.ReadAll(r)
		if _, isFile := r.(*os.File); !isFile || fmt.Sprintf("sha256:%x", sha256.Sum256(content)) != parts[0].Digest {
			t.Error("the upload would pack the part again, or send another")
		}
		return parts[0].Digest, packed
	}
	replace := func(content string) {
		writeFile(t, dir+"/new", content)
		_ = os.Rename(dir+"/new", dir+"/a")
	}
	seen := map[string]bool{}
	for i, change := range []func(){
		func() {},
		func() { replace("2") },
		func() { file.Exec = true },
		func() { into = "vendor/" },
		func() { replace("3"); from.id = "an installation" },
		func() { replace("4"); from.id = "the next one" },
	} {
		change()
		digest, _ := pack()
		if again, packed := pack(); seen[digest] || again != digest || packed {
			t.Errorf("change %d: stale %t, packed again %t", i, seen[digest], packed)
		}
		seen[digest] = true
	}
	kept, _ := filepath.Glob(packedDir() + "/*")
	for _, path := range kept { // as a crash does
		_ = os.Truncate(path, 9)
	}
	if _, packed := pack(); !packed {
		t.Error("it has used a damaged archive")
	}
}

func TestKeptPartsStayWithinTheirLimit(t *testing.T) {
	t.Parallel()
	dir := testenv.Tree(t, map[string]string{"old": "12345", "new": "12345", "newer": "12345"})
	_ = os.Chtimes(dir+"/old", time.Time{}, time.Now().Add(-time.Hour))
	prunePacked(dir, 12)
	if left, _ := os.ReadDir(dir); fmt.Sprint(left) != "[- new - newer]" {
		t.Errorf("it has kept %v", left)
	}
}
