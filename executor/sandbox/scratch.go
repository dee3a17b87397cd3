//go:build linux && (amd64 || arm64)

package sandbox

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"time"

	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/internal/sparse"
)

// A scratch disk is an ext4 file system in a file without a name, behind a loop device. Its space is
// reserved at the start, so an instance can neither exceed it nor fill the node's disk. The kernel frees
// all three with the last mount, even if the daemon has been killed.

// formatTimeout bounds mkfs, which writes a few blocks for each gigabyte.
const formatTimeout = time.Minute

// openScratch returns a detached mount with room for size bytes. p.release ends its reservation.
func (p *Process) openScratch(size int64) (*os.File, error) {
	s := p.sandbox
	mkfs, err := exec.LookPath("/sbin/mkfs.ext4")
	if err != nil {
		mkfs, err = exec.LookPath("mkfs.ext4")
	}
	if _, noLoop := os.Stat("/dev/loop-control"); !s.mode.template || err != nil || noLoop != nil {
		return nil, errors.New("scratch needs a node that runs as root and has loop devices and mkfs.ext4; without scratch, temporary files may be as large as memory")
	}
	var space unix.Statfs_t
	if err := unix.Statfs(s.cfg.DataDir, &space); err != nil {
		return nil, os.NewSyscallError("statfs", err)
	}
	p.scratch = size + size/32 + 4<<20 // for the file system's own tables
	others := s.scratch.Add(p.scratch) - p.scratch
	free := int64(space.Bavail) * space.Bsize
	if most := (free + others) / 2; p.scratch > most {
		return nil, fmt.Errorf("the node has room for %d MiB of scratch disks, which may take half of its spare disk space; lower scratch", most>>20)
	}
	if room := (free - others) / 2; p.scratch > room {
		return nil, &capacity.ScratchError{Reason: fmt.Sprintf(
			"running instances have %d MiB of scratch disks, and the node has room for %d MiB more; free some disk space, or lower scratch or maxInstances", others>>20, max(room, 0)>>20)}
	}
	file, err := os.OpenFile(s.cfg.DataDir, unix.O_TMPFILE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	p.disk = file
	if err := unix.Fallocate(int(file.Fd()), 0, 0, p.scratch); err != nil {
		return nil, fmt.Errorf("reserve a scratch disk: %w", err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), formatTimeout)
	defer cancel()
	format := exec.CommandContext(ctx, mkfs, "-qF", "-b4096", "-i16384", "-m0", "-O^has_journal,^resize_inode", "-Enodiscard,lazy_itable_init", "/dev/fd/3")
	format.ExtraFiles = []*os.File{file}
	if out, err := format.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("format a scratch disk: %w: %s", err, out)
	}
	device, err := attachLoop(file)
	if err != nil {
		return nil, fmt.Errorf("attach a scratch disk: %w", err)
	}
	defer device.Close()
	return mountExt4(device.Name())
}

// releaseScratch frees the space of the instance's disk, if it has one. The kernel would do that
// some time after the last mount, which is too late for an instance that waits for the space.
func (p *Process) releaseScratch() {
	if p.disk != nil {
		_ = sparse.Punch(p.disk, 0, p.scratch) // then the kernel does
		_ = p.disk.Close()
	}
	p.sandbox.scratch.Add(-p.scratch)
}

// attachLoop returns a loop device for file. It detaches itself when it is no longer used.
func attachLoop(file *os.File) (*os.File, error) {
	control, err := os.Open("/dev/loop-control")
	if err != nil {
		return nil, err
	}
	defer control.Close()
	// Direct I/O keeps the files out of the page cache of the backing file.
	config := unix.LoopConfig{Fd: uint32(file.Fd()), Size: 4096, Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR | unix.LO_FLAGS_DIRECT_IO}}
	for range 100 { // another start may take the free device first
		number, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return nil, err
		}
		device, err := os.OpenFile(fmt.Sprint("/dev/loop", number), os.O_RDWR, 0)
		if err != nil {
			return nil, err
		}
		if err = unix.IoctlLoopConfigure(int(device.Fd()), &config); err == nil {
			return device, nil
		}
		_ = device.Close()
		if !errors.Is(err, unix.EBUSY) {
			return nil, err
		}
	}
	return nil, unix.EBUSY
}

func mountExt4(device string) (*os.File, error) {
	fs, err := unix.Fsopen("ext4", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("fsopen", err)
	}
	defer unix.Close(fs)
	if err := unix.FsconfigSetString(fs, "source", device); err != nil {
		return nil, os.NewSyscallError("fsconfig", err)
	}
	// The disk does not outlive a crash, so it needs no flushes.
	for _, flag := range []string{"noinit_itable", "nobarrier"} {
		if err := unix.FsconfigSetFlag(fs, flag); err != nil {
			return nil, os.NewSyscallError("fsconfig", err)
		}
	}
	if err := unix.FsconfigCreate(fs); err != nil {
		return nil, os.NewSyscallError("fsconfig", err)
	}
	mount, err := unix.Fsmount(fs, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV)
	if err != nil {
		return nil, os.NewSyscallError("fsmount", err)
	}
	return os.NewFile(uintptr(mount), device), nil
}

// mountScratch adds the steps that put /tmp on the scratch disk, and provide overlayDir.
func (p *plan) mountScratch() {
	s := p.script
	disk := overlayDir
	s.mkdirs("", []string{disk})
	s.moveMount("mount scratch disk", p.add(p.disk), disk)
	s.mkdirs(disk, []string{"/tmp"})
	s.sys("share /tmp", unix.SYS_FCHMODAT, atCWD, s.str(disk+"/tmp"), 0o1777)
	s.sys("mount /tmp", unix.SYS_MOUNT, s.str(disk+"/tmp"), s.str("/tmp"), 0, unix.MS_BIND, 0)
}
