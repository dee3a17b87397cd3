//go:build linux && (amd64 || arm64)

package sandbox

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// attach adds the instance's own mounts to its copy of the template.
func (p *plan) attach() error {
	s := p.script
	s.mountProc("/proc", p.layout.proc)
	p.mountTmp("")
	dir, err := openTree(p.dir, unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV)
	if err != nil {
		return err
	}
	s.moveMount("mount private directory", p.own(dir), p.dir)
	if p.inputs != "" {
		inputs, err := openTree(p.inputs, readOnly)
		if err != nil {
			return err
		}
		s.moveMount("mount payloads", p.own(inputs), inputMount)
	}
	for _, v := range p.bindMounts() {
		info, err := os.Stat(v.path)
		if err != nil {
			return err
		}
		if p.mountPoints == nil {
			p.mountPoints = map[string]bool{}
		}
		p.mountPoints[v.path] = info.IsDir()
		tree, err := openTree(v.path, v.attrs)
		if err != nil {
			return err
		}
		s.moveMount("mount "+v.path, p.own(tree), v.path)
	}
	for _, m := range p.spec.Mounts {
		tree, err := p.openMount(m)
		if err != nil {
			return err
		}
		s.moveMount("mount "+m.Target, p.own(tree), m.Target)
	}
	return p.mountCgroups("")
}

// bindMount is a host path mounted at the same path in the instance.
type bindMount struct {
	path  string
	attrs uint64 // mount attributes
}

// bindMounts returns the spec's paths that the layout does not already include.
func (p *plan) bindMounts() []bindMount {
	var all []bindMount
	for _, path := range p.spec.ReadPaths {
		if !p.layout.visible(path) {
			all = append(all, bindMount{path, readOnly})
		}
	}
	for _, path := range p.spec.WritePaths {
		all = append(all, bindMount{path, unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV})
	}
	return all
}

// buildRoot builds the root from scratch, for an instance with a user namespace.
func (p *plan) buildRoot() error {
	s := p.script
	layout := *p.layout
	layout.dirs = slices.Clip(layout.dirs)
	if !inTmp(p.dir) {
		layout.mkdir(p.dir)
	}
	for _, v := range p.bindMounts() {
		if inTmp(v.path) {
			continue
		}
		layout.mkdir(filepath.Dir(v.path))
		if info, err := os.Stat(v.path); err == nil && info.IsDir() {
			layout.mkdir(v.path)
		}
	}
	layout.build(s, p.root)
	layout.bindFiles(s, p.root)
	layout.hideKeys(s, p.root)
	// Mount /proc before detaching the old root. In a user namespace, the kernel
	// requires a fully visible /proc to exist already.
	s.mountProc(p.root+"/proc", layout.proc)
	p.mountTmp(p.root)
	s.bind(p.dir, p.root+p.dir, unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV)
	if p.inputs != "" {
		s.bind(p.inputs, p.root+inputMount, readOnly)
	}
	for _, v := range p.bindMounts() {
		s.bind(v.path, p.root+v.path, v.attrs)
	}
	for _, m := range p.spec.Mounts {
		s.bind(m.Source, p.root+m.Target, readOnly)
	}
	if err := p.mountCgroups(p.root); err != nil {
		return err
	}
	if p.spec.Image != nil {
		s.bind(p.spec.Image.Dir, p.root+layersDir, unix.MOUNT_ATTR_RDONLY)
	}
	s.pivot(p.root)
	s.protectRoot()
	return nil
}

// mountTmp mounts the private /tmp, binds it at /dev/shm and recreates the mount points
// that it hides.
func (p *plan) mountTmp(root string) {
	s := p.script
	s.mountTmpfs(root+"/tmp", "mode=1777,size="+strconv.FormatInt(p.spec.TmpSize, 10))
	s.sys("mount shared memory", unix.SYS_MOUNT, s.str(root+"/tmp"), s.str(root+sharedMemory), 0, unix.MS_BIND, 0)
	if p.disk != nil {
		p.mountScratch()
	}
	var places rootLayout
	paths := append(slices.Clone(p.spec.ReadPaths), p.spec.WritePaths...)
	for _, path := range append([]string{p.dir}, paths...) {
		if inTmp(path) {
			info, err := os.Stat(path)
			if err == nil && !info.IsDir() {
				places.mkdir(filepath.Dir(path))
				continue
			}
			places.mkdir(path)
		}
	}
	s.mkdirs(root, places.dirs)
	for _, path := range paths {
		s.touch(root + path)
	}
}

// inTmp reports whether the private /tmp hides path.
func inTmp(path string) bool {
	return strings.HasPrefix(path, "/tmp/") || strings.HasPrefix(path, sharedMemory+"/")
}
