//go:build linux && (amd64 || arm64)

package sandbox

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// An image, or a mount that is Writable, is the lower part of an overlayfs. The upper part is in a
// file system of its own: a tmpfs, or the instance's scratch disk. That is mounted at overlayDir only
// during the setup, so the instance cannot reach it except through the overlay.
const (
	overlayDir = sharedMemory + "/.overlay"
	upperDir   = overlayDir + "/upper"
	workDir    = overlayDir + "/work"
)

// openUpper adds the steps that provide overlayDir. mountTmp has done that for a scratch disk.
func (p *plan) openUpper() {
	if s := p.script; p.disk == nil {
		s.sys("make "+overlayDir, unix.SYS_MKDIRAT, atCWD, s.str(overlayDir), 0o700)
		s.mountTmpfs(overlayDir, "mode=700,size="+strconv.FormatInt(p.spec.TmpSize, 10))
	}
}

func (p *plan) closeUpper() {
	s := p.script
	s.sys("drop "+overlayDir, unix.SYS_UMOUNT2, s.str(overlayDir), unix.MNT_DETACH)
	s.sys("remove "+overlayDir, unix.SYS_UNLINKAT, atCWD, s.str(overlayDir), unix.AT_REMOVEDIR)
}

func (p *plan) mountOverlay(lower, target string) {
	s := p.script
	options := "lowerdir=" + lower + ",upperdir=" + upperDir + ",workdir=" + workDir
	if !p.mode.uids {
		options += ",userxattr"
	}
	s.sys("mount overlay", unix.SYS_MOUNT, s.str("overlay"), s.str(target), s.str("overlay"), unix.MS_NOSUID|unix.MS_NODEV, s.str(options))
}

// layered returns the path at which the instance has an overlay, or "".
func (spec *Spec) layered() string {
	if spec.Image != nil {
		return "/"
	}
	if i := slices.IndexFunc(spec.Mounts, func(m Mount) bool { return m.Writable }); i >= 0 {
		return spec.Mounts[i].Target
	}
	return ""
}

// addLayer adds the steps that cover the Writable mount, if there is one, with an overlay.
func (p *plan) addLayer() {
	s := p.script
	target := p.spec.layered()
	if target != "" {
		p.openUpper()
		s.mkdirs("", []string{upperDir, workDir})
		if p.mode.uids {
			s.sys("own "+target, unix.SYS_FCHOWNAT, atCWD, s.str(upperDir), uintptr(p.uid), uintptr(p.uid), 0)
		}
		p.mountOverlay(target, target)
	}
	if target != "" || p.disk != nil {
		p.closeUpper()
	}
}

// openMount returns a detached mount of m. A Writable one shows the daemon's files as those of
// the jail's user, who could not change them otherwise.
func (s *Sandbox) openMount(b *jail, m Mount) (*os.File, error) {
	tree, err := openTree(m.Source, readOnly)
	if err != nil || !m.Writable {
		return tree, err
	}
	users := b.owners.Swap(nil)
	if users == nil {
		users, err = s.newOwnerMap(b.slot)
	}
	if err == nil {
		defer users.Close()
		attr := unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP, Userns_fd: uint64(users.Fd())}
		err = unix.MountSetattr(int(tree.Fd()), "", unix.AT_EMPTY_PATH, &attr)
	}
	if err != nil {
		_ = tree.Close()
		return nil, fmt.Errorf("map the owner of %s: %w", m.Source, err)
	}
	return tree, nil
}

// PrepareWritable does ahead of time the part of a Writable mount that needs a fork. It is optional,
// and leaves it to [Process.Mount] to report a failure.
func (p *Process) PrepareWritable() {
	if s := p.sandbox; s.mode.template {
		users, _ := s.newOwnerMap(p.jail.slot)
		p.mu.Lock()
		if !p.reaped { // otherwise release may have run already
			users = p.jail.owners.Swap(users)
		}
		p.mu.Unlock()
		_ = users.Close() // it may be nil
	}
}

// newOwnerMap returns a user namespace that maps the daemon's ids to the slot's. No process stays in it.
// Only a process can create one, so it uses a shim that waits in vain for its script.
func (s *Sandbox) newOwnerMap(slot uint32) (*os.File, error) {
	script, never, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer script.Close()
	defer never.Close()
	var pid int
	attr := &syscall.ProcAttr{Files: []uintptr{script.Fd()}, Sys: &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWUSER, Pdeathsig: unix.SIGKILL}}
	s.launch.do(func() { pid, err = syscall.ForkExec(s.shimPath(), []string{shimFile}, attr) })
	if err != nil {
		return nil, os.NewSyscallError("fork", err)
	}
	defer func() {
		_ = unix.Kill(pid, unix.SIGKILL)
		for _, err := unix.Wait4(pid, nil, 0, nil); err == unix.EINTR; { //nolint:errorlint // It is not wrapped.
			_, err = unix.Wait4(pid, nil, 0, nil)
		}
	}()
	dir := fmt.Sprint("/proc/", pid)
	for file, id := range map[string]int{"uid_map": os.Geteuid(), "gid_map": os.Getegid()} {
		if err := writeFile(filepath.Join(dir, file), fmt.Sprintf("%d %d 1\n", id, s.slots.uid(slot))); err != nil {
			return nil, err
		}
	}
	return os.Open(dir + "/ns/user")
}
