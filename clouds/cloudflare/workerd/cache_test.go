package workerd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestTheCacheDropsItsOldestEntries(t *testing.T) {
	t.Parallel()
	c, err := newCache(filepath.Join(t.TempDir(), cacheFolder), 3*cachePage*cacheParts)
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(c.dir, "cluster-1", "default")
	add := func(names ...string) {
		for _, name := range names {
			file, written := filepath.Join(dir, name), time.Unix(int64(name[0]), 0)
			if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(file, nil, 0o600), os.Chtimes(file, written, written), os.Chtimes(dir, written, written)); err != nil {
				t.Fatal(err)
			}
		}
	}
	digest := func(digit string) string { return strings.Repeat(digit, 64) }
	add("0.lock", digest("a"), digest("b"))
	if c.trim(); c.changed() {
		t.Error("an idle cache counts as changed")
	}
	if add(digest("c"), digest("d"), digest("e")); !c.changed() {
		t.Error("new entries go unnoticed")
	}
	c.trim()
	if left, err := os.ReadDir(dir); fmt.Sprint(left) != fmt.Sprintf("[- 0.lock - %s - %s - %s]", digest("c"), digest("d"), digest("e")) {
		t.Errorf("got %v, %v", left, err)
	}
}
