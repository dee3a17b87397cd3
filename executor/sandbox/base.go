//go:build linux && (amd64 || arm64)

package sandbox

import (
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// An instance with a base gets the usual root first, with the base at BaseDir. It then moves to a second
// root, which has the base's system directories and the rest of the first. Mounting over the node's
// directories would not do, because each side may have /lib as a directory, as a link, or not at all.

const (
	// stagingDir is where the second root is built. It hides only what the base replaces.
	stagingDir = "/usr"
	// maxBaseSettings bounds the entries of a base's /etc, each of which takes a step. Debian has about 90.
	maxBaseSettings = 400
)

// CanUseBase reports whether Spec.Base is supported.
func (s *Sandbox) CanUseBase() bool { return s.mode.namespaces }

// enterBase adds the steps that move to the second root. They follow none of the base's links.
func (p *plan) enterBase() error {
	hasDir := func(dir string) bool {
		_, err := os.Lstat(p.spec.Base + dir)
		return err == nil
	}
	if !slices.ContainsFunc(systemDirs, hasDir) { // it only adds a program, which uses the node's libraries
		return nil
	}
	s := p.script
	carry := func(source, target string) {
		s.mkdirs(stagingDir, []string{target})
		s.sys("carry "+source, unix.SYS_MOUNT, s.str(source), s.str(stagingDir+target), 0, unix.MS_BIND|unix.MS_REC, 0)
	}
	link := func(target, path string) {
		s.sys("link "+path, unix.SYS_SYMLINKAT, s.str(target), atCWD, s.str(stagingDir+path))
	}
	s.mountTmpfs(stagingDir, "mode=755,size=4m")
	for _, dir := range systemDirs {
		if target, err := os.Readlink(p.spec.Base + dir); err == nil {
			link(target, dir)
		} else if info, err := os.Lstat(p.spec.Base + dir); err == nil && info.IsDir() {
			carry(BaseDir+dir, dir)
		}
	}
	s.mkdirs(stagingDir, []string{"/etc"})
	kept := p.keptDirs()
	for _, dir := range kept {
		carry(dir, dir)
	}
	for _, l := range p.layout.links {
		path := l[1]
		inRoot := strings.Count(path, "/") == 1 && !slices.Contains(systemDirs, path)
		inEtc := strings.HasPrefix(l[0], identityDir) || path == "/etc/mtab"
		if inRoot || inEtc {
			link(l[0], path)
			kept = append(kept, path)
		}
	}
	settings, err := baseSettings(p.spec.Base)
	if err != nil {
		return err
	}
	for _, entry := range settings {
		if path := "/etc/" + entry.Name(); !slices.Contains(kept, path) {
			link(BaseDir+path, path)
		}
	}
	s.pivot(stagingDir)
	s.protectRoot()
	return nil
}

// keptDirs returns the directories that the second root takes from the first. They do not include the node's
// trustDirs, which hold the settings of its own TLS libraries.
func (p *plan) keptDirs() []string {
	kept := []string{identityDir}
	for _, path := range slices.Concat(p.layout.dirs, p.spec.ReadPaths, p.spec.WritePaths) {
		name, _, _ := strings.Cut(path[1:], "/")
		replaced := name == "" || name == "etc" || slices.Contains(systemDirs, "/"+name)
		if !replaced && !slices.Contains(kept, "/"+name) {
			kept = append(kept, "/"+name)
		}
	}
	return kept
}

// baseSettings lists the /etc of a base.
func baseSettings(base string) ([]fs.DirEntry, error) {
	if info, err := os.Lstat(base + "/etc"); err != nil || !info.IsDir() {
		return nil, nil
	}
	entries, err := os.ReadDir(base + "/etc")
	if len(entries) > maxBaseSettings {
		return nil, fmt.Errorf("the runtime's image has %d entries in /etc, and the limit is %d", len(entries), maxBaseSettings)
	}
	return entries, err
}
