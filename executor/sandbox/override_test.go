//go:build linux && (amd64 || arm64)

package sandbox

import (
	"errors"
	"os"
	"testing"
)

func TestOverridesCoverTheDirectoryAndOmitPrivateFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l := rootLayout{binds: []string{dir}}
	err := errors.Join(os.Chmod(dir, 0o755), os.WriteFile(dir+"/bundle", nil, 0o644), os.WriteFile(dir+"/key", nil, 0o600),
		os.Symlink("bundle", dir+"/link"), l.override(t.TempDir(), map[string][]byte{dir + "/bundle": []byte("new")}))
	if err != nil || len(l.overrides) != 1 || l.overrides[0][1] != dir {
		t.Fatalf("mounts %v, %v", l.overrides, err)
	}
	if content, err := os.ReadFile(l.overrides[0][0] + "/link"); string(content) != "new" {
		t.Errorf("read %q, %v", content, err)
	}
	if _, err := os.Stat(l.overrides[0][0] + "/key"); err == nil {
		t.Error("the private file was copied")
	}
}
