package command

import (
	"archive/tar"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/plugins/frame"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// These variables name the parts of a call's workspace. The input is there only if it has a name.
const (
	envInput  = "COVEY_INPUT"
	envOutput = "COVEY_OUTPUT"
)

// inputAge is how far an input's time of modification is set back.
const inputAge = time.Second

// workspace holds the files of one call: its TMPDIR, its output folder, and its input.
type workspace struct {
	dir  string
	hash maphash.Hash
	// input is the path of the named input, or "".
	input string
	// placed and sum describe that file as it was written, if it lies in the output folder.
	placed fs.FileInfo
	sum    uint64
}

// newWorkspace creates an empty workspace in parent. An image's program may switch to any user.
func newWorkspace(parent string) (*workspace, error) {
	dir, err := os.MkdirTemp(parent, "call-")
	if err != nil {
		return nil, err
	}
	w := &workspace{dir: dir}
	err = os.Chmod(dir, 0o755)
	for _, folder := range []string{w.temp(), w.output()} {
		err = errors.Join(err, os.Mkdir(folder, 0o700), os.Chmod(folder, 0o777|fs.ModeSticky))
	}
	if err != nil {
		return nil, errors.Join(err, w.remove())
	}
	return w, nil
}

func (w *workspace) temp() string   { return w.dir + "/tmp" }
func (w *workspace) output() string { return w.dir + "/out" }
func (w *workspace) remove() error  { return filetree.Remove(w.dir) }

// environment returns env with the workspace's variables.
func (w *workspace) environment(env []string) []string {
	env = slices.DeleteFunc(env, func(v string) bool { return strings.HasPrefix(v, "TMPDIR=") })
	env = append(env, "TMPDIR="+w.temp(), envOutput+"="+w.output())
	if w.input != "" {
		env = append(env, envInput+"="+w.input)
	}
	return env
}

// writeInput creates the input at path.
func (w *workspace) writeInput(path string, content io.Reader) error {
	w.input = path
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, content)
	return errors.Join(err, file.Close())
}

// placeInput creates the input in the output folder, where it counts as a result only if the program writes to it.
// It is a copy, because programs such as tar and find silently treat a link differently.
func (w *workspace) placeInput(name string, content io.Reader) (err error) {
	if err := w.writeInput(filepath.Join(w.output(), name), io.TeeReader(content, &w.hash)); err != nil {
		return err
	}
	w.sum = w.hash.Sum64()
	// The kernel's clock for files is coarse, so a quick write could keep the present time.
	earlier := time.Now().Add(-inputAge)
	if err := os.Chtimes(w.input, earlier, earlier); err != nil {
		return err
	}
	w.placed, err = os.Lstat(w.input)
	return err
}

// isUnchangedInput also compares the content, because a program may restore the time.
func (w *workspace) isUnchangedInput(path string) bool {
	if w.placed == nil || path != w.input {
		return false
	}
	now, err := os.Lstat(path)
	if err != nil || !os.SameFile(now, w.placed) || !now.ModTime().Equal(w.placed.ModTime()) {
		return false
	}
	file, err := os.Open(path)
	if err != nil {
		return false
	}
	defer file.Close()
	w.hash.Reset()
	_, err = io.Copy(&w.hash, file)
	return err == nil && w.hash.Sum64() == w.sum
}

// results returns the names of the files that the program has left in the output folder, in lexical order.
func (w *workspace) results() (names []string, _ error) {
	err := filepath.WalkDir(w.output(), func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || w.isUnchangedInput(path) {
			return err
		}
		if len(names) == frame.MaxResultFiles {
			return fmt.Errorf("there are more than %d; put them into an archive", frame.MaxResultFiles)
		}
		name, err := filepath.Rel(w.output(), path)
		names = append(names, name)
		return err
	})
	if err != nil {
		return nil, badResult(err)
	}
	return names, nil
}

// pack writes the named results in the format [frame.TypeFiles]. A link counts as a copy of its file.
func (w *workspace) pack(to io.Writer, names []string) error {
	root, err := os.OpenRoot(w.output())
	if err != nil {
		return badResult(err)
	}
	defer root.Close()
	archive := tar.NewWriter(to)
	for _, name := range names {
		info, err := root.Stat(name)
		if err != nil || !info.Mode().IsRegular() {
			return badResult(fmt.Errorf("%q is neither a file nor a link to one in that folder; remove it", name))
		}
		file, err := root.Open(name)
		if err != nil {
			return badResult(err)
		}
		err = archive.WriteHeader(&tar.Header{Name: name, Size: info.Size(), Mode: int64(info.Mode().Perm()), Format: tar.FormatGNU})
		if err == nil {
			_, err = io.CopyN(archive, file, info.Size())
		}
		_ = file.Close() // it was only read
		if err != nil {
			return err
		}
	}
	return archive.Close()
}

func badResult(err error) error {
	return covey.Errorf("BadResult", "read the files in $%s: %v", envOutput, err)
}
