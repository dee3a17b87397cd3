//go:build linux && (amd64 || arm64)

package sandbox

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/internal/filetree"
)

// rootLayout describes an instance's file system: a small tmpfs with selected host
// paths bound read-only. It is an allowlist, so the data directory, home directories
// and other services' sockets are absent.
type rootLayout struct {
	dirs      []string // empty directories to create, parents first
	binds     []string // host directories, read-only at the same path
	files     []string // host files, likewise
	nodes     []string // host device nodes
	keys      []string // directories within binds that hold private keys
	proc      procMasks
	cpuset    string      // see cgroupTree
	links     [][2]string // symlinks: target, path
	overrides [][2]string // directories that appear at another path: source, path
}

// hostLayout inspects the host and returns the root layout for all instances. It
// includes an empty runDir in which to mount the private directory.
func hostLayout(runDir string, cfg Config) rootLayout {
	l := rootLayout{proc: hostProcMasks()}
	l.mkdir("/proc", "/sys", "/tmp", identityDir, sharedMemory, TaskDir, CacheDir, OptDir, RuntimeDir, SecretsDir, BaseDir, stagingDir, inputMount)
	if !inTmp(runDir) {
		l.mkdir(runDir)
	}
	for _, dir := range visibleDirs() {
		info, err := os.Lstat(dir)
		switch {
		case err != nil:
		case info.Mode()&os.ModeSymlink != 0: // a merged /usr
			if target, err := os.Readlink(dir); err == nil {
				l.links = append(l.links, [2]string{target, dir})
			}
		case info.IsDir():
			l.mkdir(dir)
			l.binds = append(l.binds, dir)
		}
	}
	for _, dir := range []string{"/etc/ssl/private", "/etc/pki/tls/private"} {
		if resolved, _ := filepath.EvalSymlinks(dir); resolved == dir {
			l.keys = append(l.keys, dir)
		}
	}
	for _, file := range visibleFiles {
		if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() {
			l.files = append(l.files, file)
		}
	}
	for _, path := range cfg.VisiblePaths {
		if l.visible(path) || l.linked(path) {
			continue
		}
		l.mkdir(filepath.Dir(path))
		if info, err := os.Stat(path); err == nil && info.IsDir() {
			l.mkdir(path)
		}
		l.binds = append(l.binds, path)
	}
	for _, node := range visibleNodes {
		if _, err := os.Stat(node); err == nil {
			l.nodes = append(l.nodes, node)
		}
	}
	for _, name := range identityFiles {
		l.links = append(l.links, [2]string{identityDir + "/" + name, "/etc/" + name})
	}
	phpSessions := [2]string{"/tmp", "/var/lib/php/sessions"} // Debian's PHP has this path built in
	for _, link := range append(slices.Clip(cfg.Links), phpSessions) {
		l.mkdir(filepath.Dir(link[1]))
		l.links = append(l.links, link)
	}
	l.links = append(l.links,
		[2]string{"/proc/self/fd", "/dev/fd"}, [2]string{"/proc/self/fd/0", "/dev/stdin"},
		[2]string{"/proc/self/fd/1", "/dev/stdout"}, [2]string{"/proc/self/fd/2", "/dev/stderr"},
		[2]string{"/proc/self/fd/2", "/dev/console"}, [2]string{"/proc/self/mounts", "/etc/mtab"})
	if !slices.Contains(l.dirs, "/var/tmp") && !strings.HasPrefix(cfg.DataDir, "/var/tmp/") { // or it must hold mount points
		l.links = append(l.links, [2]string{"/tmp", "/var/tmp"})
	}
	return l
}

// override stores the files of Config.Overrides under runDir. It covers their whole
// directories, because the kernel drops a mount on a file when the host replaces that file.
func (l *rootLayout) override(runDir string, files map[string][]byte) error {
	for _, path := range slices.Sorted(maps.Keys(files)) {
		dir := filepath.Dir(path)
		covered := slices.ContainsFunc(l.overrides, func(o [2]string) bool { return strings.HasPrefix(path, o[1]+"/") })
		if covered || !l.visible(dir) {
			continue
		}
		source := filepath.Join(runDir, "override-"+strconv.Itoa(len(l.overrides)))
		if err := filetree.Remove(source); err != nil {
			return err
		}
		if err := copyPublic(source, dir, files); err != nil {
			return err
		}
		l.overrides = append(l.overrides, [2]string{source, dir})
	}
	return nil
}

// copyPublic copies what all users may read in a directory, with new content for some files.
func copyPublic(to, from string, replaced map[string][]byte) error {
	return filepath.Walk(from, func(path string, info fs.FileInfo, err error) error {
		target := to + strings.TrimPrefix(path, from)
		switch {
		case info == nil: // deleted meanwhile
		case info.IsDir() && (err != nil || info.Mode()&0o005 != 0o005):
			if err := os.Mkdir(target, 0o755); err != nil {
				return err
			}
			return filepath.SkipDir
		case info.IsDir():
			return os.Mkdir(target, 0o755)
		case info.Mode()&fs.ModeSymlink != 0:
			link, err := os.Readlink(path)
			if err != nil {
				return err
			}
			return os.Symlink(link, target)
		case replaced[path] != nil:
			return os.WriteFile(target, replaced[path], 0o644)
		case info.Mode().IsRegular() && info.Mode()&0o004 != 0:
			content, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			return os.WriteFile(target, content, 0o644)
		}
		return nil
	})
}

// mkdir adds directories with their parents.
func (l *rootLayout) mkdir(paths ...string) {
	for _, path := range paths {
		for i := 1; i <= len(path); i++ {
			if i == len(path) || path[i] == '/' {
				l.dirs = append(l.dirs, path[:i])
			}
		}
	}
}

// build adds the steps that create the layout, except files and device nodes, on the
// existing directory root. They need CAP_SYS_ADMIN in a private mount namespace.
func (l *rootLayout) build(s *script, root string) {
	s.sys("make mounts private", unix.SYS_MOUNT, 0, s.str("/"), 0, unix.MS_REC|unix.MS_PRIVATE, 0)
	// No MS_NODEV, because the template's device nodes live on this mount. Instances
	// lack the capability to create others.
	s.sys("mount root", unix.SYS_MOUNT, s.str("tmpfs"), s.str(root), s.str("tmpfs"), unix.MS_NOSUID, s.str("mode=755,size=4m"))
	s.mkdirs(root, l.dirs)
	for _, path := range l.binds {
		s.bind(path, root+path, readOnly)
	}
	for _, dir := range l.overrides {
		s.bind(dir[0], root+dir[1], readOnly)
	}
	for _, link := range l.links {
		s.sys("link "+link[1], unix.SYS_SYMLINKAT, s.str(link[0]), atCWD, s.str(root+link[1]))
	}
}

// hideKeys covers the machine's TLS keys. An instance that runs as the daemon's user could
// otherwise read the one in --tls-key.
func (l *rootLayout) hideKeys(s *script, root string) {
	for _, dir := range l.keys {
		s.sys("hide "+dir, unix.SYS_MOUNT, s.str("tmpfs"), s.str(root+dir), s.str("tmpfs"), unix.MS_RDONLY, s.str("mode=555"))
	}
}

// bindFiles adds a bind mount for each file and device node, the only option for an
// unprivileged user.
func (l *rootLayout) bindFiles(s *script, root string) {
	for _, path := range l.files {
		s.bind(path, root+path, readOnly)
	}
	for _, node := range l.nodes {
		s.bind(node, root+node, unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NOEXEC)
	}
}

// copyFiles is an alternative to bindFiles that creates copies. Every start clones the
// template's mounts, so having twenty fewer makes it a third faster. The drawback is
// that changes to files such as localtime need a daemon restart.
func (l *rootLayout) copyFiles(root string) error {
	for _, path := range l.files {
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if err := os.WriteFile(root+path, text, 0o444); err != nil {
			return err
		}
	}
	for _, path := range l.nodes {
		var st unix.Stat_t
		if err := unix.Stat(path, &st); err != nil {
			return &os.PathError{Op: "stat", Path: path, Err: err}
		}
		if err := unix.Mknod(root+path, unix.S_IFCHR, int(st.Rdev)); err != nil {
			return &os.PathError{Op: "mknod", Path: root + path, Err: err}
		}
		if err := os.Chmod(root+path, 0o666); err != nil {
			return err
		}
	}
	return nil
}

// mkdirs adds the steps that create directories under root.
func (s *script) mkdirs(root string, dirs []string) {
	for _, dir := range dirs {
		// A directory may be listed twice. A real failure surfaces at the mount.
		s.sys("make "+dir, unix.SYS_MKDIRAT, atCWD, s.str(root+dir), 0o755).optional = true
	}
}

// touch adds a step that creates an empty file unless the path exists.
func (s *script) touch(path string) {
	s.sys("make "+path, unix.SYS_MKNODAT, atCWD, s.str(path), unix.S_IFREG|0o644, 0).optional = true
}

// pivot adds the steps that switch to the new root and detach the old one.
// pivot_root(".", ".") stacks the old root on the new one, so it needs no mount point.
func (s *script) pivot(root string) {
	s.sys("enter root", unix.SYS_CHDIR, s.str(root))
	s.sys("change root", unix.SYS_PIVOT_ROOT, s.str("."), s.str("."))
	s.sys("drop old root", unix.SYS_UMOUNT2, s.str("."), unix.MNT_DETACH)
	s.sys("enter new root", unix.SYS_CHDIR, s.str("/"))
}

// protectRoot makes the root read-only, but not the mounts in it.
func (s *script) protectRoot() {
	s.sys("protect root", unix.SYS_MOUNT_SETATTR, atCWD, s.str("/"), 0, s.words(unix.MOUNT_ATTR_RDONLY, 0, 0, 0), 32)
}

// bind adds the steps that bind-mount source at target, creating a file target if its
// directory exists. attrs are added to the source's attributes, because a user
// namespace cannot clear them.
func (s *script) bind(source, target string, attrs uint64) {
	if info, err := os.Stat(source); err == nil && !info.IsDir() {
		s.touch(target)
	}
	s.sys("bind "+source, unix.SYS_MOUNT, s.str(source), s.str(target), 0, unix.MS_BIND|unix.MS_REC, 0)
	s.setattr("protect "+source, target, attrs)
}

func (s *script) setattr(name, target string, attrs uint64) {
	attr := s.words(attrs, 0, 0, 0) // struct mount_attr
	s.sys(name, unix.SYS_MOUNT_SETATTR, atCWD, s.str(target), unix.AT_RECURSIVE, attr, 32)
}

func (s *script) mountTmpfs(target, options string) {
	s.sys("mount tmpfs", unix.SYS_MOUNT, s.str("tmpfs"), s.str(target), s.str("tmpfs"),
		unix.MS_NOSUID|unix.MS_NODEV, s.str(options))
}

// moveMount attaches a mount from openTree at target.
func (s *script) moveMount(name string, fd int, target string) {
	s.sys(name, unix.SYS_MOVE_MOUNT, uintptr(fd), s.str(""), atCWD, s.str(target), unix.MOVE_MOUNT_F_EMPTY_PATH)
}

// readOnly holds the attributes of most mounts.
const readOnly = unix.MOUNT_ATTR_RDONLY | unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV

// atCWD is AT_FDCWD as a uintptr.
const atCWD = ^uintptr(0) - 99

// openTree returns a detached copy of the mount at path with attrs added. It does not
// change the caller's mounts.
func openTree(path string, attrs uint64) (*os.File, error) {
	fd, err := unix.OpenTree(unix.AT_FDCWD, path, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_RECURSIVE)
	if err != nil {
		return nil, &os.PathError{Op: "open_tree", Path: path, Err: err}
	}
	tree := os.NewFile(uintptr(fd), path)
	attr := unix.MountAttr{Attr_set: attrs, Propagation: unix.MS_PRIVATE}
	if err := unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH|unix.AT_RECURSIVE, &attr); err != nil {
		_ = tree.Close()
		return nil, &os.PathError{Op: "mount_setattr", Path: path, Err: err}
	}
	return tree, nil
}

// visible reports whether the layout already includes path.
func (l *rootLayout) visible(path string) bool {
	for _, bound := range l.binds {
		if path == bound || strings.HasPrefix(path, bound+"/") {
			return true
		}
	}
	return slices.Contains(l.files, path)
}

// linked reports whether the layout has a symlink at or above path, such as /lib.
func (l *rootLayout) linked(path string) bool {
	return slices.ContainsFunc(l.links, func(link [2]string) bool { return within(path, link[1]) })
}

// makeTarget creates a mount point under root directly, without a script.
func makeTarget(root, path string, dir bool) error {
	target := filepath.Join(root, path)
	if dir {
		return os.MkdirAll(target, 0o755)
	}
	if err := os.MkdirAll(filepath.Dir(target), 0o755); err != nil {
		return err
	}
	f, err := os.OpenFile(target, os.O_CREATE|os.O_RDONLY, 0o644)
	if err != nil {
		return err
	}
	return f.Close()
}

// Unseen returns the settings of packages that were installed after the sandbox was created. Instances see
// those packages' programs, but not these directories.
func (s *Sandbox) Unseen() []string {
	if !s.mode.namespaces {
		return nil
	}
	return slices.DeleteFunc(installedSettings(), func(dir string) bool { return s.layout.visible(dir) || !isDir(dir) })
}
