package localrun

import (
	"fmt"
	"maps"
	"path/filepath"
	"testing"
)

// folder plays a project whose files change.
type folder struct {
	dir   string
	files Snapshot
}

// touch changes files, and returns the snapshots around that.
func (f *folder) touch(names ...string) (before, after Snapshot) {
	before = maps.Clone(f.files)
	for _, name := range names {
		path := filepath.Join(f.dir, name)
		f.files[path] = stamp{size: f.files[path].size + 1}
	}
	return before, maps.Clone(f.files)
}

func TestOnlyEditsStartAnotherBuild(t *testing.T) {
	t.Parallel()
	for _, gitignore := range []string{"", "dist/\n"} {
		f := &folder{t.TempDir(), Snapshot{}}
		write(t, f.dir, ".gitignore", gitignore)
		f.touch("src/a.js", "src/b.js", "dist/stale.js")
		edits, builds := newEditTracker(f.dir), 0
		build := func(saved ...string) bool {
			builds++
			before, after := f.touch(append(saved, "dist/stale.js", fmt.Sprintf("dist/app-%d.js", builds))...)
			return edits.building(before, after, true)
		}
		if build() {
			t.Errorf("%q: the first build's output starts another", gitignore)
		}
		edits.idle(f.touch("src/a.js"))
		for _, saved := range []string{"src/a.js", "src/a.js", "src/b.js"} {
			if !build(saved) {
				t.Errorf("%q: saving %s during a build starts no other", gitignore, saved)
			}
		}
		if build() {
			t.Errorf("%q: a build without a save starts another", gitignore)
		}
		edits.idle(f.touch("src/a.js"))
		for range maxSaves {
			build("src/a.js")
		}
		if build("src/a.js") {
			t.Errorf("%q: a build that rewrites a source goes on for ever", gitignore)
		}
		if before, after := f.touch("src/new.js"); !edits.building(before, after, false) {
			t.Errorf("%q: without a build tool, every change is an edit", gitignore)
		}
	}
}

func TestFileCreatedDuringABuildIsAnEdit(t *testing.T) {
	t.Parallel()
	f := &folder{t.TempDir(), Snapshot{}}
	write(t, f.dir, ".gitignore", "dist/\n")
	edits := newEditTracker(f.dir)
	build := func(created ...string) bool {
		before, after := f.touch(created...)
		return edits.building(before, after, true)
	}
	if !build("lib.py", "dist/1.js") || build("dist/2.js") {
		t.Error("a new source must start one more build")
	}
	if build("out/1.js"); build("out/2.js") {
		t.Error("output that is missing from .gitignore starts builds for ever")
	}
}
