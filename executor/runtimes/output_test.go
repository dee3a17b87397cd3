//go:build linux && (amd64 || arm64)

package runtimes

import (
	"archive/tar"
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/fstest"

	"github.com/covey-dev/covey/executor/image"
	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationPreparationCannotFillTheDisk(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	cases := map[string]struct {
		script string
		cached bool
	}{
		"bytes":       {"! head -c 64M /dev/zero >big && rm big", true},
		"inodes":      {"! seq 5000 | xargs touch 2>/dev/null && rm *", true},
		"odd files":   {"ln -s /etc/passwd link && mkfifo pipe && mkdir -m 0 closed", true},
		"sparse file": {"truncate -s 1T sparse", false},
		"hard links":  {"head -c 1M /dev/zero >0; for i in $(seq 20); do ln 0 $i; done", false},
		"long path":   {`mkdir -p $(for i in $(seq 25); do printf '%0200d/' $i; done)`, false},
	}
	code := map[string]fs.FS{}
	for name, c := range cases {
		code[name] = fstest.MapFS{"prepare.sh": {Data: []byte(c.script)}}
	}
	p := newPool(t, code)
	if !p.cfg.Sandbox.CanMount() {
		testenv.Missing(t, "mount namespaces")
	}
	for name, c := range cases {
		f := Function{App: "guest", Runtime: "test", Digest: name}
		p.mustPrepare(t, f)
		if h := p.mustLoad(t, f); (h.Cache != "") != c.cached {
			t.Errorf("%s: the instance has the cache %q", name, h.Cache)
		}
	}
	var stored int64
	err := filepath.Walk(p.images.Dir(), func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		if !info.IsDir() && !info.Mode().IsRegular() {
			t.Errorf("%s has the mode %v", path, info.Mode())
		}
		stored += info.Size()
		return nil
	})
	if err != nil || stored > 1<<20 {
		t.Errorf("the store has %d bytes: %v", stored, err)
	}
}

func TestCompilerOutputIsCheckedBeforeItIsWritten(t *testing.T) {
	t.Parallel()
	for want, entry := range map[string]tar.Header{
		"exceeds":       {Name: "large.pyc", Size: 1 << 40},
		"leads outside": {Name: "../escape.pyc"},
		"no space":      {Name: "unreserved.pyc", Size: 1 << 20},
	} {
		var stream bytes.Buffer
		if err := tar.NewWriter(&stream).WriteHeader(&entry); err != nil {
			t.Fatal(err)
		}
		dir := t.TempDir()
		err := newOutput(dir, image.Space{}, false, func(image.Space) error { return syscall.ENOSPC }).copyTar(&stream)
		if files, _ := os.ReadDir(dir); err == nil || !strings.Contains(err.Error(), want) || len(files) > 0 {
			t.Errorf("%s: got %v and the files %v", entry.Name, err, files)
		}
	}
}
