package builder

import (
	"cmp"
	"debug/elf"
	"encoding/binary"
	"io"
	"maps"
	"path"
	"runtime"
	"slices"
	"strings"

	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/project"
)

// platform returns the platform that the packaged files require. A package is tied to
// one if all its native programs, libraries and extensions target it. Packages with no
// native code, or with code for several platforms, run anywhere.
func (t *target) platform() (os, arch string, err error) {
	var unsupported error // harmless in a jar that has a library for every machine
	for _, name := range t.matching(mayBeNative) {
		m, ok := t.elf(name)
		if !ok {
			continue
		}
		found, known := archName(m)
		if !known {
			unsupported = project.Inputf("%s is built for %v, which Covey does not support", path.Join(t.path, name), m)
			continue
		}
		if arch != "" && arch != found {
			return "", "", nil
		}
		os = "linux"
		arch = found
	}
	if arch == "" {
		return "", "", unsupported
	}
	return os, arch, nil
}

// mayBeNative reports whether a file's name or mode suggests native code.
func mayBeNative(f archive.File) bool {
	ext := path.Ext(f.Name)
	program := f.Exec || f.Name == bootstrap
	library := ext == ".so" || ext == ".node" || strings.Contains(path.Base(f.Name), ".so.")
	return f.Link == "" && (program || library)
}

// targets returns one platform per architecture to build for, or just the given one. Each
// has the interpreters of the first nodes that report them.
func (o Options) targets(arch string) (all []wire.Platform) {
	names := slices.Clone(o.Platforms)
	if arch != "" {
		names = []string{"linux/" + arch}
	}
	if len(names) == 0 {
		for _, p := range o.Nodes {
			names = append(names, p.OS+"/"+p.Arch)
		}
	}
	if len(names) == 0 {
		names = []string{"linux/" + runtime.GOARCH}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		p := wire.Platform{Versions: map[string]string{}}
		p.OS, p.Arch, _ = strings.Cut(name, "/")
		for _, exact := range []bool{false, true} {
			for _, node := range slices.Backward(o.Nodes) {
				if exact == (node.Arch == p.Arch) {
					maps.Copy(p.Versions, node.Versions)
				}
			}
		}
		all = append(all, p)
	}
	return all
}

// isELF reports whether a file is native code for Linux.
func (t *target) isELF(name string) bool {
	_, ok := t.elf(name)
	return ok
}

// elf reads the machine type from a file's ELF header.
func (t *target) elf(name string) (elf.Machine, bool) {
	f, err := t.files.Open(path.Clean(name))
	if err != nil {
		return 0, false
	}
	defer f.Close() // read-only
	var head [20]byte
	if _, err := io.ReadFull(f, head[:]); err != nil || string(head[:4]) != elf.ELFMAG {
		return 0, false
	}
	var order binary.ByteOrder = binary.LittleEndian
	if elf.Data(head[elf.EI_DATA]) == elf.ELFDATA2MSB {
		order = binary.BigEndian
	}
	return elf.Machine(order.Uint16(head[18:])), true
}

// archName returns the GOARCH name of an ELF machine type.
func archName(m elf.Machine) (string, bool) {
	name, known := map[elf.Machine]string{
		elf.EM_X86_64:  "amd64",
		elf.EM_AARCH64: "arm64",
		elf.EM_386:     "386",
		elf.EM_ARM:     "arm",
		elf.EM_RISCV:   "riscv64",
		elf.EM_PPC64:   "ppc64le",
		elf.EM_S390:    "s390x",
	}[m]
	return name, known
}

// inspect checks that a binary is suitable for the go runtime and returns it with its
// platform.
func inspect(path string) (Artifact, error) {
	f, err := elf.Open(path)
	if err != nil {
		return Artifact{}, project.Inputf("%s is neither a Go package nor a Linux binary: %w", path, err)
	}
	defer f.Close() // read-only
	arch, ok := archName(f.Machine)
	if !ok {
		return Artifact{}, project.Inputf("%s is built for %v, which Covey does not support", path, f.Machine)
	}
	if f.Type != elf.ET_EXEC && f.Type != elf.ET_DYN {
		return Artifact{}, project.Inputf("%s is not a program", path)
	}
	for _, p := range f.Progs {
		if p.Type == elf.PT_INTERP {
			return Artifact{}, project.Inputf("%s is dynamically linked, but the go runtime needs a static binary: build it with CGO_ENABLED=0", path)
		}
	}
	return Artifact{Path: path, OS: "linux", Arch: arch}, nil
}

// machineOf returns the name that uname gives a platform's architecture.
func machineOf(p wire.Platform) string {
	return cmp.Or(map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[p.Arch], p.Arch)
}
