package filetree

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// The test changes the whole process's user and limit of descriptors, so it is not parallel.
func TestRemoveRemovesAnyTree(t *testing.T) {
	if os.Geteuid() == 0 { // root would ignore the permissions
		must(t, unix.Setreuid(-1, 65534))
		t.Cleanup(func() { must(t, unix.Setreuid(-1, 0)) })
	}
	var limit unix.Rlimit
	must(t, unix.Getrlimit(unix.RLIMIT_NOFILE, &limit))
	must(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 64, Max: limit.Max}))
	t.Cleanup(func() { must(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &limit)) })
	t.Setenv("TMPDIR", "/tmp") // that user may not reach another
	outside := t.TempDir()
	top := outside + "/top"
	must(t, os.Mkdir(top, 0o700), os.WriteFile(outside+"/kept", nil, 0o600), os.Symlink(outside, outside+"/link"))
	for i := range batch + 10 {
		must(t, os.MkdirAll(fmt.Sprintf("%s/wide/%d/x", top, i), 0o700))
	}
	fd, err := unix.Open(top, unix.O_DIRECTORY, 0)
	must(t, err)
	name := strings.Repeat("\x7f", 200)
	for depth := range uint32(300) {
		must(t, unix.Mkdirat(fd, name, 0o700), unix.Symlinkat(outside, fd, "link"))
		next, err := unix.Openat(fd, name, unix.O_DIRECTORY, 0)
		must(t, err, unix.Fchmod(fd, depth%8<<6), unix.Close(fd))
		fd = next
	}
	must(t, unix.Close(fd))

	for _, path := range []string{top, outside + "/link", outside + "/missing"} {
		must(t, Remove(path))
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s is still there: %v", path, err)
		}
	}
	if err := Remove(outside + "/."); err == nil {
		t.Error("a path that ends in a dot was accepted")
	}
	if _, err := os.Stat(outside + "/kept"); err != nil {
		t.Errorf("a file outside the tree: %v", err)
	}
}
