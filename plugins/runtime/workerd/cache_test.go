package workerd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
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
	add("a", "b")
	if c.trim(); c.changed() {
		t.Error("an idle cache counts as changed")
	}
	if add("c", "d", "e"); !c.changed() {
		t.Error("new entries go unnoticed")
	}
	c.trim()
	if left, err := os.ReadDir(dir); fmt.Sprint(left) != "[- c - d - e]" {
		t.Errorf("got %v, %v", left, err)
	}
}
