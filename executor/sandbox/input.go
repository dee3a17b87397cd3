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

// CreateInput creates an empty file on the node's disk, which the instance can read at path. That ends in name, a local
// path. The file does not count towards the instance's limits. The caller closes it, and calls RemoveInput. If the instance exits
// first, the file is removed with it.
func (p *Process) CreateInput(name string) (_ *os.File, path string, err error) {
	if p.jail.inputs == "" {
		return nil, "", errors.New("the disk was full or failing when the instance started")
	}
	if !filepath.IsLocal(name) {
		return nil, "", fmt.Errorf("%q cannot name a payload", name)
	}
	top := rand.Text()
	name = filepath.Join(top, name)
	dir := p.jail.inputs
	for part := range strings.SplitSeq(filepath.Dir(name), "/") { // MkdirAll would restore a jail that is gone
		dir = filepath.Join(dir, part)
		err = errors.Join(os.Mkdir(dir, 0o700), os.Chmod(dir, 0o755))
	}
	var f *os.File
	if err == nil {
		f, err = os.OpenFile(filepath.Join(p.jail.inputs, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o444)
	}
	if err != nil {
		_ = filetree.Remove(filepath.Join(p.jail.inputs, top)) // the other error says more
		return nil, "", err
	}
	if p.sandbox.mode.namespaces {
		return f, filepath.Join(inputMount, name), nil
	}
	return f, f.Name(), nil
}

// RemoveInput deletes a file of CreateInput, with the folders that its name has needed.
func (p *Process) RemoveInput(f *os.File) {
	below := strings.TrimPrefix(f.Name(), p.jail.inputs+"/")
	top, _, _ := strings.Cut(below, "/")
	_ = filetree.Remove(filepath.Join(p.jail.inputs, top)) // what is left goes with the instance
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
