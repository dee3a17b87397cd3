package fsync

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestFailedReplaceLeavesOnlyTheOldFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "file")
	if err := errors.Join(WriteFile(path, []byte("first")), WriteFile(path, []byte("old"))); err != nil {
		t.Fatal(err)
	}
	err := Replace(path, func(w io.Writer) error {
		_, err := io.WriteString(w, "partial")
		return errors.Join(err, io.ErrUnexpectedEOF)
	})
	if !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("got %v, want the writer's error", err)
	}
	if got, err := os.ReadFile(path); err != nil || string(got) != "old" {
		t.Errorf("the file holds %q: %v", got, err)
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 1 {
		t.Errorf("the directory holds %v: %v", entries, err)
	}
}

func TestReplaceRefusesWhatIsNoRegularFile(t *testing.T) {
	t.Parallel()
	for name, create := range map[string]func(path string) error{
		"a pipe":             func(path string) error { return syscall.Mkfifo(path, 0o600) },
		"a link to a device": func(path string) error { return os.Symlink(os.DevNull, path) },
		"like /dev/stdout":   func(path string) error { return os.Symlink("/proc/self/exe", path) },
	} {
		path := filepath.Join(t.TempDir(), "special")
		if err := create(path); err != nil {
			t.Fatal(err)
		}
		if err := WriteFile(path, []byte("new")); err == nil {
			t.Errorf("%s: there is no error", name)
		}
		if info, err := os.Lstat(path); err != nil || info.Mode().IsRegular() {
			t.Errorf("%s: it was replaced (%v)", name, err)
		}
	}
}
