package cloudformation

import (
	"archive/zip"
	"cmp"
	"debug/elf"
	"encoding/binary"
	"io"
	"io/fs"
	"path"
	"strings"
)

// maxExamined bounds the entries of one package among which the import looks for machine code.
const maxExamined = 200_000

// checkArchitecture reports a function whose code or layers are already compiled, and only for other machines than the nodes.
func (t *translator) checkArchitecture(f *function) {
	declared := f.resource.properties.get("Architectures")
	declared.dismiss() // it may say nothing of what the build has made
	nodes, known := map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64}[t.Architecture]
	if !known {
		return
	}
	packages, _ := f.settings.get("layers").([]string)
	if code, ok := f.settings.get("code").(string); ok && f.settings.get("build") == nil {
		packages = append([]string{code}, packages...)
	}
	for _, name := range packages {
		if t.machines[name] == nil {
			t.machines[name] = machinesIn(t.Project, name)
		}
		if found := t.machines[name]; len(found) > 0 && !found[nodes] {
			t.note(Fails, cmp.Or(declared, f.at), "its package has machine code only for another architecture than %s; "+
				"unless the nodes have that one, build it for theirs", t.Architecture)
			return
		}
	}
}

// machinesIn returns the architectures of the programs and libraries in a folder or a zip. It passes over what it cannot read,
// because the deploy reports that.
func machinesIn(project fs.FS, name string) map[elf.Machine]bool {
	found := map[elf.Machine]bool{}
	files := project
	if path.Ext(name) == ".zip" {
		f, err := project.Open(name)
		if err != nil {
			return found
		}
		defer f.Close() // read-only
		info, err := f.Stat()
		content, seekable := f.(io.ReaderAt)
		if err != nil || !seekable {
			return found
		}
		if files, err = zip.NewReader(content, info.Size()); err != nil {
			return found
		}
		name = "."
	}
	examined := 0
	_ = fs.WalkDir(files, name, func(file string, entry fs.DirEntry, err error) error {
		examined++
		if examined > maxExamined {
			return fs.SkipAll
		}
		if err != nil || !entry.Type().IsRegular() || !mayBeMachineCode(entry.Name()) {
			return nil
		}
		if machine := machineOf(files, file); machine != elf.EM_NONE {
			found[machine] = true
		}
		return nil
	})
	return found
}

func mayBeMachineCode(name string) bool {
	extension := path.Ext(name)
	return extension == "" || extension == ".node" || strings.Contains(name+".", ".so.")
}

// machineOf returns the architecture of a little-endian ELF file, or EM_NONE.
func machineOf(files fs.FS, name string) elf.Machine {
	f, err := files.Open(name)
	if err != nil {
		return elf.EM_NONE
	}
	defer f.Close() // read-only
	var header elf.Header64
	if binary.Read(f, binary.LittleEndian, &header) != nil || string(header.Ident[:len(elf.ELFMAG)]) != elf.ELFMAG {
		return elf.EM_NONE
	}
	return elf.Machine(header.Machine)
}
