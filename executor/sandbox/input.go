//go:build linux && (amd64 || arm64)

package sandbox

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/covey-dev/covey/internal/filetree"
)

// Each jail has a directory on the node's disk that only the daemon can write, and only its instance
// can read. It exists from the start, because only root could mount it later.

// inputMount is where an instance with namespaces sees that directory. Images and bases keep /dev.
const inputMount = "/dev/payloads"

// CreateInput creates an empty file on the node's disk, which no instance can read before [Process.LinkInput]. The
// caller closes and removes it.
func (s *Sandbox) CreateInput() (*os.File, error) {
	dir := filepath.Join(s.inputRoot, "fetched")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	return os.OpenFile(filepath.Join(dir, rand.Text()), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o444)
}

// LinkInput lets the instance read a file of [Sandbox.CreateInput] at path, which ends in name, a local path. The
// file does not count towards the instance's limits. unlink ends that, as does the instance's exit.
func (p *Process) LinkInput(file, name string) (path string, unlink func(), err error) {
	if p.jail.inputs == "" {
		return "", nil, errors.New("the disk was full or failing when the instance started")
	}
	if !filepath.IsLocal(name) {
		return "", nil, fmt.Errorf("%q cannot name a payload", name)
	}
	top := rand.Text()
	unlink = func() { _ = filetree.Remove(filepath.Join(p.jail.inputs, top)) } // what is left goes with the instance
	name = filepath.Join(top, name)
	dir := p.jail.inputs
	for part := range strings.SplitSeq(filepath.Dir(name), "/") { // MkdirAll would restore a jail that is gone
		dir = filepath.Join(dir, part)
		err = errors.Join(os.Mkdir(dir, 0o700), os.Chmod(dir, 0o755))
	}
	path = filepath.Join(p.jail.inputs, name)
	if err == nil {
		err = os.Link(file, path)
	}
	if err != nil {
		unlink()
		return "", nil, err
	}
	if p.sandbox.mode.namespaces {
		path = filepath.Join(inputMount, name)
	}
	return path, unlink, nil
}

// inputsPattern matches the parent of the jails' directories, if that is outside the data directory.
func (s *Sandbox) inputsPattern() string { return "covey-inputs-" + s.id + "-*" }

// makeInputRoot chooses the parent of the jails' directories, and deletes what a killed daemon has left.
func (s *Sandbox) makeInputRoot() (err error) {
	s.dropInputs()
	s.inputRoot = filepath.Join(s.cfg.DataDir, "inputs")
	if s.mode.namespaces || !s.mode.uids {
		return nil
	}
	// Without a mount, other users cannot reach anything in the data directory.
	if s.inputRoot, err = os.MkdirTemp("", s.inputsPattern()); err != nil {
		return fmt.Errorf("create the directory for payloads: %w", err)
	}
	return os.Chmod(s.inputRoot, 0o711)
}

// dropInputs deletes the directories of all jails.
func (s *Sandbox) dropInputs() {
	found, _ := filepath.Glob(filepath.Join(os.TempDir(), s.inputsPattern())) // the pattern is valid
	for _, dir := range append(found, filepath.Join(s.cfg.DataDir, "inputs")) {
		_ = filetree.Remove(dir) // it may belong to another user
	}
}

// makeInputDir returns a new directory for the jail in slot, or "" if the disk refuses. Instances must
// start even then. The name is never reused, so a late write cannot reach the slot's next instance.
func (s *Sandbox) makeInputDir(slot uint32) string {
	dir := filepath.Join(s.inputRoot, rand.Text())
	err := os.MkdirAll(s.inputRoot, 0o700)
	if err == nil && s.mode.namespaces { // an image has many users, and the parent keeps all others out
		err = errors.Join(os.Mkdir(dir, 0o700), os.Chmod(dir, 0o755))
	} else if err == nil {
		err = os.Mkdir(dir, 0o750)
	}
	if err == nil && s.mode.uids {
		err = os.Lchown(dir, -1, int(s.slots.uid(slot)))
	}
	if err != nil {
		_ = os.Remove(dir) // it may not exist
		s.log.Debug().Err(err).Msg("cannot create directory for payloads")
		return ""
	}
	return dir
}
