//go:build linux && (amd64 || arm64)

package sandbox

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// secretsPattern matches the directories of this data directory's secret files.
func (s *Sandbox) secretsPattern() string { return "covey-secrets-" + s.id + "-*" }

// StageSecrets writes files to memory, and returns the mount that shows them to one instance.
// Call release after the instance has exited.
func (s *Sandbox) StageSecrets(files map[string][]byte) (_ Mount, release func(), err error) {
	if !s.mode.namespaces || !inMemory(sharedMemory) {
		return Mount{}, nil, errors.New("secret files need namespaces and a tmpfs at /dev/shm, which this node lacks; use variables, or set minSandbox: isolated")
	}
	// Only the daemon can enter parent. The instance enters dir through its mount.
	parent, err := os.MkdirTemp(sharedMemory, s.secretsPattern())
	if err != nil {
		return Mount{}, nil, fmt.Errorf("write secret files: %w", err)
	}
	dir, release := filepath.Join(parent, "files"), func() { _ = os.RemoveAll(parent) } // otherwise the next daemon does
	err = errors.Join(os.Mkdir(dir, 0o700), os.Chmod(dir, 0o755))
	for name, content := range files {
		path := filepath.Join(dir, name)
		err = errors.Join(err, os.WriteFile(path, content, 0o400), os.Chmod(path, 0o444))
	}
	if err != nil {
		release()
		return Mount{}, nil, fmt.Errorf("write secret files: %w", err)
	}
	return Mount{Source: dir, Target: SecretsDir}, release, nil
}

// dropSecrets deletes the files that a killed daemon has left.
func (s *Sandbox) dropSecrets() {
	found, _ := filepath.Glob(filepath.Join(sharedMemory, s.secretsPattern())) // the pattern is valid
	for _, dir := range found {
		_ = os.RemoveAll(dir) // it may belong to another user
	}
}
