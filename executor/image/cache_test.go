package image

import (
	"testing"

	"github.com/rs/zerolog"
)

// cacheIn opens a store in a user's cache.
func cacheIn(t *testing.T, root, program string) *fixture {
	t.Helper()
	f := &fixture{t: t}
	var err error
	f.Store, err = OpenCache(Config{Dir: root, Logger: zerolog.Nop(), Blob: f.blob}, program)
	must(t, err)
	f.free = disk(1<<50, 1<<50)
	t.Cleanup(f.Close)
	return f
}

func (f *fixture) finds(key string) bool {
	d := f.Find(Recipe{Key: key})
	if d != nil {
		d.Release()
	}
	return d != nil
}

func TestACacheServesOnlyTheBuildThatHasFilledIt(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	f := cacheIn(t, root, "build")
	f.make("code", 1).Release()
	f.Close()
	if f = cacheIn(t, root, "build"); !f.finds("code") || f.finds("other code") {
		t.Error("the next run does not find just the same code")
	}
	f.Close()
	if cacheIn(t, root, "another build").finds("code") {
		t.Error("another build finds it")
	}
}

func TestConcurrentRunsHaveCachesOfTheirOwn(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	first := cacheIn(t, root, "build")
	held := first.make("code", 1)
	for range cacheSlots - 1 {
		if other := cacheIn(t, root, "another build"); other.Dir() == first.Dir() || !exists(held) {
			t.Fatalf("a further run has taken %s", other.Dir())
		}
	}
	if _, err := OpenCache(Config{Dir: root, Blob: first.blob}, "build"); err == nil {
		t.Error("there are more stores than slots")
	}
	first.Close()
	if !cacheIn(t, root, "build").finds("code") {
		t.Error("the next run does not get the free store")
	}
}

func TestACacheEvictsWhatEarlierRunsHaveUsedLongestAgo(t *testing.T) {
	t.Parallel()
	const size = 2 * smallCode
	for name, limit := range map[string]func(*limits){
		"bytes":  func(l *limits) { l.unusedBytes = size * 5 / 2 },
		"layers": func(l *limits) { l.unusedLayers = 2 },
	} {
		root := t.TempDir()
		for _, key := range []string{"a", "b", "a", "c"} {
			f := cacheIn(t, root, "build")
			limit(&f.limits)
			f.make(key, size).Release()
			f.Close()
		}
		if f := cacheIn(t, root, "build"); !f.finds("a") || f.finds("b") || !f.finds("c") {
			t.Errorf("%s: it has kept %v", name, f.files())
		}
	}
}
