package localrun

import (
	"os"
	"path/filepath"

	"github.com/covey-dev/covey/internal/archive"
)

// maxSaves is in how many builds in a row a source file may change before it is taken for their output.
const maxSaves = 3

// editTracker tells a developer's edits from a build's own writes. Only a change during a build is in doubt.
type editTracker struct {
	dir string
	// sources holds the files that have changed between builds.
	sources map[string]bool
	// streak counts the builds in a row that a file has changed in. A build's output stays in it.
	streak map[string]int
	// busy holds the folders in which the last build has seen files come or go.
	busy  map[string]bool
	built bool
}

func newEditTracker(dir string) *editTracker {
	return &editTracker{dir: dir, sources: map[string]bool{}, streak: map[string]int{}}
}

// idle records the changes while no build ran.
func (t *editTracker) idle(before, after Snapshot) {
	for name := range before.Changes(after) {
		t.sources[name] = true
		delete(t.streak, name)
	}
}

// building reports whether the changes during a build include an edit. writes means that the
// build has run a tool that may write into the project.
func (t *editTracker) building(before, after Snapshot, writes bool) (edited bool) {
	changes := before.Changes(after)
	first := !t.built
	t.built = true
	if !writes {
		return len(changes) > 0
	}
	ignored, hasRules := t.gitIgnores()
	wasBusy := t.busy
	t.busy = map[string]bool{}
	for name := range changes {
		_, existed := before[name]
		_, exists := after[name]
		// A new file that git would see is a source, unless each build adds one there.
		if existed != exists && hasRules && !ignored(name) {
			t.busy[filepath.Dir(name)] = true
			edited = edited || !wasBusy[filepath.Dir(name)]
		}
		allowed := 1
		if t.sources[name] {
			allowed = maxSaves
		}
		// Without a .gitignore, nothing tells the output of an earlier run from a source.
		mayBeOldOutput := first && !hasRules
		cameOrWent := existed != exists
		if cameOrWent || ignored(name) || mayBeOldOutput {
			t.streak[name] = maxSaves
		}
		t.streak[name]++
		edited = edited || t.streak[name] <= allowed
	}
	for name, count := range t.streak {
		if _, exists := after[name]; !exists || !changes[name] && count <= maxSaves {
			delete(t.streak, name)
		}
	}
	return edited
}

// gitIgnores applies the project's .gitignore, and reports whether it has one.
func (t *editTracker) gitIgnores() (ignored func(path string) bool, found bool) {
	text, _ := archive.ReadText(os.DirFS(t.dir), ".gitignore") // an unreadable one has no rules
	matches := archive.Matcher(text)
	return func(path string) bool {
		name, _ := filepath.Rel(t.dir, path) // the watcher has joined them
		return matches(filepath.ToSlash(name))
	}, text != ""
}
