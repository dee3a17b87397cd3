package image

import (
	"archive/tar"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// maxPath leaves room for the store's own path within the kernel's 4,096 bytes.
	maxPath = 2048
	// maxName and maxLinks are the kernel's limits for a file name, and for the symbolic
	// links in one path.
	maxName  = 255
	maxLinks = 40
	// nobody replaces the ids that the sandbox does not map.
	nobody = 65534
)

// directory is a directory of the image, as overlayfs will show it once this layer is on
// top. Directories are loaded when a path first passes through them. Other entries are
// looked up on disk, to save memory.
type directory struct {
	parent   *directory
	path     string // relative to the root, without links
	attrs    attrs
	lowers   []string // the lower layers whose entries show here, topmost first
	children map[string]*directory
	hidden   map[string]bool // entries of lowers that this layer deletes
	made     bool            // whether it exists in this layer
	opaque   bool            // whether it must hide a directory of a lower layer
}

type attrs struct {
	mode     uint32
	uid, gid int
	mtime    time.Time
}

// found is the result of a lookup. It is zero if there is no such entry.
type found struct {
	dir     *directory
	file    string // the path on disk of anything but a directory
	symlink bool
}

func headerAttrs(h *tar.Header) attrs {
	id := func(n int) int {
		if n < 0 || n > 65535 {
			return nobody
		}
		return n
	}
	return attrs{mode: uint32(h.Mode & 0o7777), uid: id(h.Uid), gid: id(h.Gid), mtime: h.ModTime}
}

func fileAttrs(info fs.FileInfo) attrs {
	st := info.Sys().(*syscall.Stat_t)
	return attrs{mode: uint32(st.Mode) & 0o7777, uid: int(st.Uid), gid: int(st.Gid), mtime: info.ModTime()}
}

func (d *directory) checkName(name string) error {
	if len(name) > maxName || len(d.path)+len(name) >= maxPath {
		return fmt.Errorf("a name is longer than %d bytes, or a path longer than %d", maxName, maxPath)
	}
	return nil
}

// resolve returns the directory at a path. It follows symbolic links as a process inside
// the image would, so they cannot lead out of it. If the directory is missing, resolve
// either creates it or returns nil.
func (u *unpacker) resolve(rest string, create bool) (*directory, error) {
	d := u.top
	links := 0
	for rest != "" {
		var name string
		name, rest, _ = strings.Cut(rest, "/")
		if err := u.step(); err != nil {
			return nil, err
		}
		if name == ".." && d.parent != nil {
			d = d.parent
		}
		if name == "" || name == "." || name == ".." {
			continue
		}
		f, err := u.lookup(d, name)
		switch {
		case err != nil:
		case f.dir != nil:
			d = f.dir
		case f.symlink:
			links++
			if links > maxLinks {
				return nil, errors.New("the path has too many symbolic links")
			}
			var target string
			if target, err = os.Readlink(f.file); path.IsAbs(target) {
				d = u.top
			}
			rest = target + "/" + rest
		case !create:
			return nil, nil
		case f.file != "":
			err = fmt.Errorf("%.200q is not a directory", path.Join(d.path, name))
		default:
			d, err = u.addDirectory(d, name, directory{attrs: attrs{mode: 0o755}, opaque: d.hidden[name]})
		}
		if err != nil {
			return nil, err
		}
	}
	return d, nil
}

func (u *unpacker) step() error {
	u.steps++
	if u.steps > u.store.limits.steps {
		return errors.New("the layer's paths take too many steps to resolve")
	}
	return nil
}

// lookup finds an entry of d in this layer, or else in the lower ones.
func (u *unpacker) lookup(d *directory, name string) (found, error) {
	if child := d.children[name]; child != nil {
		return found{dir: child}, nil
	}
	if err := d.checkName(name); err != nil {
		return found{}, err
	}
	if d.made {
		file := filepath.Join(u.dir, d.path, name)
		if info, err := os.Lstat(file); err == nil {
			return found{file: file, symlink: info.Mode()&fs.ModeSymlink != 0}, nil
		} else if !errors.Is(err, fs.ErrNotExist) {
			return found{}, err
		}
	}
	if d.hidden[name] {
		return found{}, nil
	}
	return u.lookupBelow(d, name)
}

// lookupBelow follows the rules of overlayfs: the topmost entry wins, and directories merge
// down to the first that is opaque or to the first entry of another type.
func (u *unpacker) lookupBelow(d *directory, name string) (found, error) {
	var merged directory
	for _, lower := range d.lowers {
		if err := u.step(); err != nil {
			return found{}, err
		}
		file := filepath.Join(u.store.path(lower), d.path, name)
		info, err := os.Lstat(file)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return found{}, err
		}
		if !info.IsDir() {
			if whiteout := info.Mode()&fs.ModeCharDevice != 0; whiteout || merged.lowers != nil {
				break
			}
			return found{file: file, symlink: info.Mode()&fs.ModeSymlink != 0}, nil
		}
		if merged.lowers == nil {
			merged.attrs = fileAttrs(info)
		}
		merged.lowers = append(merged.lowers, lower)
		if u.store.opaque(file) {
			break
		}
	}
	if merged.lowers == nil {
		return found{}, nil
	}
	child, err := u.addDirectory(d, name, merged)
	return found{dir: child}, err
}

// opaque reports whether a directory hides those of lower layers.
func (s *Store) opaque(dir string) bool {
	_, err := unix.Lgetxattr(dir, s.opaqueAttr(), nil)
	return err == nil
}

func (s *Store) opaqueAttr() string {
	if s.privileged {
		return "trusted.overlay.opaque"
	}
	return "user.overlay.opaque"
}

// addDirectory adds child to the tree in memory.
func (u *unpacker) addDirectory(d *directory, name string, child directory) (*directory, error) {
	child.parent = d
	child.path = path.Join(d.path, name)
	if d.children == nil {
		d.children = map[string]*directory{}
	}
	d.children[path.Base(child.path)] = &child // name may be part of a much longer string
	return &child, u.remember(len(child.path) + 16*len(child.lowers))
}

// remember accounts for memory. An item with many extra bytes counts as several.
func (u *unpacker) remember(bytes int) error {
	u.remembered += int64(1 + bytes/256)
	if u.remembered > u.store.limits.remembered {
		return errors.New("the layer has too many directories and whiteouts")
	}
	return nil
}

// make creates d and its parents in this layer. They get their attributes in finish.
func (u *unpacker) make(d *directory) error {
	if d.made {
		return nil
	}
	if err := u.make(d.parent); err != nil {
		return err
	}
	if err := u.charge(0); err != nil {
		return err
	}
	d.made = true
	return u.root.Mkdir(d.path, 0o700)
}

// mkdir applies a directory's entry. It keeps the content of an existing directory, and
// replaces anything else, even a link to a directory.
func (u *unpacker) mkdir(d *directory, name string, a attrs) error {
	f, err := u.lookup(d, name)
	if err != nil {
		return err
	}
	if f.dir == nil {
		if f.file != "" {
			if err := u.unlink(d, name); err != nil {
				return err
			}
		}
		if f.dir, err = u.addDirectory(d, name, directory{opaque: f.file != "" || d.hidden[name]}); err != nil {
			return err
		}
	}
	f.dir.attrs = a
	if f.dir.made {
		return nil
	}
	f.dir.made = true // the entry is charged already
	return u.root.Mkdir(f.dir.path, 0o700)
}

// whiteout applies a whiteout entry. It affects only lower layers, wherever it stands in
// the archive.
func (u *unpacker) whiteout(parent, entry string) error {
	name := strings.TrimPrefix(entry, whiteoutPrefix)
	if name == "" || name == "." || name == ".." {
		return errors.New("the whiteout names no file")
	}
	d, err := u.resolve(parent, false)
	switch {
	case d == nil:
		return err
	case entry == opaqueName:
		return u.hideAll(d)
	}
	return u.hide(d, name)
}

// hide deletes what the lower layers have under a name.
func (u *unpacker) hide(d *directory, name string) error {
	f, err := u.lookup(d, name)
	if err != nil || f == (found{}) || strings.HasPrefix(f.file, u.dir) { // a file of this layer hides them already
		return err
	}
	if f.dir != nil && f.dir.made {
		return u.hideAll(f.dir)
	}
	delete(d.children, name)
	if d.hidden == nil {
		d.hidden = map[string]bool{}
	}
	d.hidden[strings.Clone(name)] = true
	return u.remember(0)
}

// hideAll deletes what the lower layers have in d, at any depth.
func (u *unpacker) hideAll(d *directory) error {
	d.lowers = nil
	d.hidden = nil
	d.opaque = true
	for name, child := range d.children {
		if err := u.step(); err != nil {
			return err
		}
		if !child.made {
			delete(d.children, name)
		} else if err := u.hideAll(child); err != nil {
			return err
		}
	}
	return nil
}

// finish writes the whiteouts, opaque marks and attributes of d and the directories in it.
// These come last, because later entries can change them.
func (u *unpacker) finish(d *directory) error {
	if len(d.hidden) > 0 || d.opaque {
		if err := u.make(d); err != nil {
			return err
		}
	}
	for _, child := range d.children {
		if err := u.finish(child); err != nil {
			return err
		}
	}
	if !d.made {
		return nil
	}
	for name := range d.hidden {
		// An entry of this layer hides the lower one by itself.
		if err := unix.Mknod(filepath.Join(u.dir, d.path, name), unix.S_IFCHR, 0); err != nil && !errors.Is(err, fs.ErrExist) {
			return fmt.Errorf("create a whiteout in %s: %w", u.store.Dir(), err)
		}
	}
	if d.opaque && d.parent != nil {
		if err := unix.Lsetxattr(filepath.Join(u.dir, d.path), u.store.opaqueAttr(), []byte("y"), 0); err != nil {
			return fmt.Errorf("set the extended attribute %s in %s: %w", u.store.opaqueAttr(), u.store.Dir(), err)
		}
	}
	return u.setAttrs(d.path, tar.TypeDir, d.attrs)
}

// setAttrs sets the owner, mode and time of an entry that this layer has created.
func (u *unpacker) setAttrs(name string, kind byte, a attrs) error {
	file := filepath.Join(u.dir, name)
	needed := uint32(0o700) // by a daemon without root, to read and remove the entry
	if kind != tar.TypeDir {
		a.mode &^= unix.S_ISUID | unix.S_ISGID
		needed = 0o400
	}
	if !u.store.privileged {
		a.mode |= needed
	} else if err := os.Lchown(file, a.uid, a.gid); err != nil {
		return err
	}
	if kind != tar.TypeSymlink {
		if err := unix.Chmod(file, a.mode); err != nil {
			return fmt.Errorf("set mode: %w", err)
		}
	}
	t := unix.Timespec{Sec: a.mtime.Unix(), Nsec: int64(a.mtime.Nanosecond())}
	if a.mtime.IsZero() {
		t = unix.Timespec{}
	}
	if err := unix.UtimesNanoAt(unix.AT_FDCWD, file, []unix.Timespec{t, t}, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return fmt.Errorf("set time: %w", err)
	}
	return nil
}
