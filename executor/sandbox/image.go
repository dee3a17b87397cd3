//go:build linux && (amd64 || arm64)

package sandbox

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// An instance with an image starts like any other, and then moves into an overlayfs: the
// image's layers below, and a writable one on top (overlay.go). The steps use only mount(2)
// and paths, because Linux 6.1 has nothing newer for overlayfs.
//
// Images expect to be root and to switch to users of their own. If the daemon is root, the
// instance gets a user namespace in which root is the instance's uid and the other 65,535
// users have ids that no other instance has. An id-mapped mount shows the layers with those ids.
// That namespace owns none of the others, so its capabilities apply only to the
// instance's files and processes. Any other daemon has only one id to map, and the
// system call filter pretends that changes of user and owner succeed.

const (
	// imageUsers is the number of users and groups in an instance's user namespace.
	imageUsers = 1 << 16
	// firstImageID and imageRanges cover the ids that neither useradd nor systemd assigns.
	firstImageID, imageRanges = 0x70000000, 4094

	// layersDir is where the layers are while the overlay is mounted.
	layersDir = CacheDir
)

// imageCapabilities are Docker's defaults, without those for raw sockets, devices, chroot,
// the audit log and file capabilities.
const imageCapabilities = 1<<unix.CAP_CHOWN | 1<<unix.CAP_DAC_OVERRIDE | 1<<unix.CAP_FOWNER | 1<<unix.CAP_FSETID |
	1<<unix.CAP_KILL | 1<<unix.CAP_SETGID | 1<<unix.CAP_SETUID | 1<<unix.CAP_SETPCAP | 1<<unix.CAP_NET_BIND_SERVICE

// checkImage reports why the sandbox cannot start spec with an image. Whether the kernel
// can shows only when it is tried.
func (s *Sandbox) checkImage(spec *Spec) error {
	switch {
	case !spec.container() && spec.Init != nil:
		return errors.New("only an image can have Init")
	case !spec.container():
		return nil
	case !s.mode.ownNetwork():
		return fmt.Errorf("an image needs its own namespaces: %s", s.networkProblem)
	case spec.AwaitsImage && (!s.mode.template || spec.Scratch > 0):
		return fmt.Errorf("wait for an image: %w", errors.ErrUnsupported)
	case spec.Image != nil && len(spec.ReadPaths)+len(spec.WritePaths) > 0:
		return errors.New("an image cannot be combined with ReadPaths or WritePaths")
	}
	return nil
}

// container reports whether the instance has an image, or will get one.
func (spec *Spec) container() bool { return spec.Image != nil || spec.AwaitsImage }

// EnterImage makes an image the root of an instance that was started with AwaitsImage, and
// adds the mounts. The instance can read all of Image.Dir meanwhile, so it must not have
// run untrusted code yet. It returns os.ErrProcessDone if the instance has exited. After any
// error, the caller must kill it.
func (p *Process) EnterImage(image *Image, mounts ...Mount) error {
	if len(mounts) > 0 {
		if err := p.Mount(mounts...); err != nil {
			return err
		}
	}
	users, err := os.Open(fmt.Sprintf("/proc/%d/ns/user", p.pid))
	if errors.Is(err, os.ErrNotExist) {
		return os.ErrProcessDone
	} else if err != nil {
		return err
	}
	defer users.Close()
	layers, err := openLayers(image)
	if err != nil {
		return err
	}
	defer layers.Close()
	pl := p.latePlan(&Spec{Image: image, Mounts: mounts})
	pl.mapLayers(int(layers.Fd()), int(users.Fd()))
	pl.enterImage()
	return p.sandbox.nsThread.run(p, pl.script.run)
}

func openLayers(image *Image) (*os.File, error) {
	return openTree(image.Dir, readOnly)
}

// unshareUsers adds the steps with which pid 2 creates its user namespace, and then waits
// for mapUsers. It takes the instance's uid first, because the kernel charges the processes
// and inotify watches of a namespace to its creator.
func (p *plan) unshareUsers() {
	s := p.script
	const noSetuidFixup = 1 << 2 // keeps the capabilities; some kernels let only root create one
	s.sys("keep capabilities", unix.SYS_PRCTL, unix.PR_SET_SECUREBITS, noSetuidFixup, 0, 0, 0)
	s.identity(p.uid)
	s.sys("create user namespace", unix.SYS_UNSHARE, unix.CLONE_NEWUSER)
	s.sys("wait for user ids", unix.SYS_KILL, 2, uintptr(unix.SIGSTOP))
}

// mapUsers adds the steps with which pid 1 gives pid 2 its ids, and its image if that is known.
func (p *plan) mapUsers() error {
	s := p.script
	if p.slot >= imageRanges {
		return ErrNoUID
	}
	ids := fmt.Sprintf("0 %d 1\n1 %d %d\n", p.uid, p.hostID(1), imageUsers-1)
	s.sys("wait for user namespace", unix.SYS_WAIT4, 2, 0, unix.WUNTRACED, 0)
	s.writeFile("/proc/2/uid_map", 0, ids)
	s.writeFile("/proc/2/gid_map", 0, ids)
	if p.spec.Image != nil {
		layers, err := openLayers(p.spec.Image)
		if err != nil {
			return err
		}
		users := p.add(p.files[p.null]) // reserves a number
		s.sys("open user namespace", unix.SYS_OPENAT, atCWD, s.str("/proc/2/ns/user"), unix.O_RDONLY, 0)
		s.sys("move user namespace", unix.SYS_DUP3, nextDescriptor, uintptr(users), 0)
		s.sys("close user namespace", unix.SYS_CLOSE, nextDescriptor)
		p.mapLayers(p.own(layers), users)
		p.enterImage()
	}
	s.sys("resume", unix.SYS_KILL, 2, uintptr(unix.SIGCONT))
	return nil
}

// hostID returns the machine's id for a user or group of the image.
func (p *plan) hostID(id uint32) uint32 {
	if id == 0 {
		return p.uid
	}
	return firstImageID + (p.slotOffset+p.slot)%imageRanges*imageUsers + id%imageUsers
}

// mapLayers adds the steps that attach a mount from openLayers with the ids of a user namespace.
func (p *plan) mapLayers(layers, users int) {
	s := p.script
	attr := s.words(unix.MOUNT_ATTR_IDMAP, 0, 0, uint64(users)) // struct mount_attr
	s.sys("map the owners of layers", unix.SYS_MOUNT_SETATTR, uintptr(layers), s.str(""), unix.AT_EMPTY_PATH, attr, 32)
	s.moveMount("mount layers", layers, layersDir)
}

// enterImage adds the steps that replace the root with the overlay. They run with
// privileges, so they must follow none of the image's symlinks. Every path that they use is
// therefore created in the upper directory first, where it hides whatever the image has there,
// except for a directory's content, owner and mode.
func (p *plan) enterImage() {
	s := p.script
	const root, empty = overlayDir + "/root", overlayDir + "/empty"
	own := func(path string, uid, gid uint32) {
		if p.mode.uids {
			s.sys("own "+path, unix.SYS_FCHOWNAT, atCWD, s.str(upperDir+path), uintptr(p.hostID(uid)), uintptr(p.hostID(gid)), 0)
		}
	}
	carried := []string{"/dev", "/proc", "/sys"}
	if !strings.HasPrefix(p.dir, "/dev/") {
		carried = append(carried, p.dir)
	}
	for _, m := range p.spec.Mounts {
		carried = append(carried, m.Target)
	}
	var places rootLayout
	places.mkdir(append([]string{"/etc", "/tmp"}, carried...)...)
	dirs := slices.Compact(slices.Sorted(slices.Values(append(places.dirs, ""))))

	p.openUpper()
	s.mkdirs("", []string{root, workDir, empty})
	for i, st := range p.spec.Image.directories(dirs) {
		s.sys("make "+dirs[i], unix.SYS_MKDIRAT, atCWD, s.str(upperDir+dirs[i]), 0o755)
		own(dirs[i], st.Uid, st.Gid)
		if st.Mode&0o7777 != 0o755 {
			s.sys("set the mode of "+dirs[i], unix.SYS_FCHMODAT, atCWD, s.str(upperDir+dirs[i]), uintptr(st.Mode&0o7777))
		}
	}
	content := p.identity()
	for _, name := range []string{"hostname", "hosts", "resolv.conf"} {
		s.writeFile(upperDir+"/etc/"+name, 0o644, content[name])
		own("/etc/"+name, 0, 0)
	}
	lower := strings.Join(append(slices.Clone(p.spec.Image.Layers), empty), ":")
	s.sys("enter layers", unix.SYS_CHDIR, s.str(layersDir))
	p.mountOverlay(lower, root)
	// The overlay moves out of /dev, which would otherwise carry a second mount of it.
	s.sys("drop layers", unix.SYS_UMOUNT2, s.str(layersDir), unix.MNT_DETACH)
	s.sys("move overlay", unix.SYS_MOUNT, s.str(root), s.str(layersDir), 0, unix.MS_MOVE, 0)
	p.closeUpper()
	for _, path := range carried {
		s.sys("carry "+path, unix.SYS_MOUNT, s.str(path), s.str(filepath.Join(layersDir, path)), 0, unix.MS_BIND|unix.MS_REC, 0)
	}
	s.pivot(layersDir)
}

// directories returns the owners and modes of some of the image's directories, or the usual ones
// for those that it lacks. The root is "", and each parent must come before its children.
func (image *Image) directories(dirs []string) []unix.Stat_t {
	found := make([]unix.Stat_t, len(dirs))
	layersOf := map[string][]string{} // those in which a path is a directory, so no symlink is followed
	for i, dir := range dirs {
		found[i].Mode = 0o755
		if dir == "/tmp" || dir == "/var/tmp" {
			found[i].Mode = 0o1777
		}
		layers := image.Layers
		if dir != "" {
			layers = layersOf[dir[:strings.LastIndexByte(dir, '/')]]
		}
		for _, layer := range layers {
			var st unix.Stat_t
			if unix.Lstat(filepath.Join(image.Dir, layer, dir), &st) != nil {
				continue
			} else if st.Mode&unix.S_IFMT != unix.S_IFDIR {
				break // it hides the layers below
			}
			layersOf[dir] = append(layersOf[dir], layer)
			if len(layersOf[dir]) == 1 {
				found[i] = st
			}
		}
	}
	return found
}

// pretendedCalls change users and owners. They succeed without effect for an image that
// has only one id, as in Priedhorsky et al., "Zero-consistency root emulation for
// unprivileged container image build" (2024).
var pretendedCalls = append([]uint32{
	unix.SYS_SETUID, unix.SYS_SETGID, unix.SYS_SETREUID, unix.SYS_SETREGID, unix.SYS_SETRESUID, unix.SYS_SETRESGID,
	unix.SYS_SETGROUPS, unix.SYS_FCHOWN, unix.SYS_FCHOWNAT,
}, map[string][]uint32{"amd64": {92, 94}}[runtime.GOARCH]...) // chown and lchown, which arm64 lacks
