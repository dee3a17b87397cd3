package image

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

func TestProgressAddsUpThePartsOfAStep(t *testing.T) {
	t.Parallel()
	s, err := Open(Config{Dir: t.TempDir(), Blob: func(context.Context, string) (*os.File, error) { return nil, errors.ErrUnsupported }})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	var progress Progress
	var seen []string
	note := func() {
		step, bytes, _ := progress.Measure()
		seen = append(seen, fmt.Sprint(step, " ", bytes>>20))
	}
	fill := func(_ context.Context, dir string, _ func(Space) error) error {
		note()
		defer note()
		return os.WriteFile(filepath.Join(dir, "file"), make([]byte, 1<<20), 0o600)
	}
	for _, r := range []Recipe{{Key: "a", Fill: fill}, {Key: "b", Fill: fill, Compiles: true}, {Key: "c", Fill: fill}} {
		dir, err := s.Make(WithProgress(t.Context(), &progress), r)
		if err != nil {
			t.Fatal(err)
		}
		dir.Release()
	}
	if got, want := fmt.Sprint(seen), "[fetching 0 unpacking 1 compiling 0 compiling 1 fetching 1 unpacking 2]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
