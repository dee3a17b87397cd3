//go:build linux && (amd64 || arm64)

package sandbox

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/internal/filetree"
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
	dir := filepath.Join(parent, "files")
	release = func() { _ = filetree.Remove(parent) } // otherwise the next daemon does
	err = errors.Join(os.Mkdir(dir, 0o700), os.Chmod(dir, 0o755))
	for name, content := range files {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), content, 0o400))
	}
	if err != nil {
		release()
		return Mount{}, nil, fmt.Errorf("write secret files: %w", err)
	}
	return Mount{Source: dir, Target: SecretsDir}, release, nil
}

// ownSecrets gives the secret files among mounts to the instance's user, or to its image's root.
func (p *Process) ownSecrets(mounts []Mount) error { return p.GiveSecrets(mounts, 0, 0) }

// GiveSecrets gives the secret files among mounts to a user of the instance's image.
func (p *Process) GiveSecrets(mounts []Mount, uid, gid int) (err error) {
	for _, m := range mounts {
		if m.Target != SecretsDir || !p.sandbox.mode.uids {
			continue
		}
		pl := p.sandbox.planFor(p.jail, &Spec{})
		files, unreadable := os.ReadDir(m.Source)
		err = errors.Join(err, unreadable)
		for _, f := range files {
			err = errors.Join(err, os.Lchown(filepath.Join(m.Source, f.Name()), int(pl.hostID(uint32(uid))), int(pl.hostID(uint32(gid)))))
		}
	}
	return err
}

// Open opens a file of the instance's image for reading. Its symlinks cannot lead out of the image.
func (p *Process) Open(path string) (*os.File, error) {
	root, err := os.OpenFile(fmt.Sprintf("/proc/%d/root", p.pid), unix.O_PATH, 0)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	how := unix.OpenHow{Flags: unix.O_CLOEXEC | unix.O_NONBLOCK, Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_XDEV}
	for range 100 { // a mount or rename anywhere on the machine interrupts a path with ".."
		var fd int
		if fd, err = unix.Openat2(int(root.Fd()), path, &how); err == nil {
			return os.NewFile(uintptr(fd), path), nil
		} else if !errors.Is(err, unix.EAGAIN) {
			break
		}
	}
	return nil, &os.PathError{Op: "open", Path: path, Err: err}
}

// dropSecrets deletes the files that a killed daemon has left.
func (s *Sandbox) dropSecrets() {
	found, _ := filepath.Glob(filepath.Join(sharedMemory, s.secretsPattern())) // the pattern is valid
	for _, dir := range found {
		_ = filetree.Remove(dir) // it may belong to another user
	}
}
