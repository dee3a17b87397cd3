package sbom

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"io"
	"iter"
	"regexp"
	"runtime/debug"
)

// The markers that Go's linker puts into a program.
const (
	modulesStart = "\x30\x77\xaf\x0c\x92\x74\x08\x02\x41\xe1\xc1\x07\xe6\xd6\x18\xe6path\t"
	modulesEnd   = "\xf9\x32\x43\x31\x86\x18\x20\x72\x00\x82\x42\x10\x41\x16\xd8\xf2"
	// Since Go 1.18, the compiler's version follows a header of 32 bytes and a length.
	versionInELF  = "\xff Go buildinf:"
	versionInWasm = "\x08language\x01\x02Go"
	// maxModules limits the size of the list of modules.
	maxModules = 512 << 10
)

// goVersion matches go1.20, go1.21.3 and go1.22rc1.
var goVersion = regexp.MustCompile(`go(1\.\d+)(\.\d+)?(?:(beta|rc)(\d+))?`)

func isProgram(head []byte) bool { return string(head) == "\x7fELF" || string(head) == "\x00asm" }

// program lists the modules of a Go program, and ignores other files. It searches for the
// linker's markers because debug/buildinfo needs random access, does not read WebAssembly,
// and is not hardened against hostile files.
func (r *reader) program(content io.Reader, at string) error {
	magic := make([]byte, 4)
	if _, err := io.ReadFull(content, magic); err != nil || !isProgram(magic) {
		return err
	}
	if r.window == nil {
		r.window = bufio.NewReaderSize(nil, 4*maxModules)
	}
	r.window.Reset(content)
	stdlib := Package{Ecosystem: Go, Name: "stdlib"}
	isGo := false
	for last := false; !last; {
		window, err := r.window.Peek(r.window.Size())
		last = errors.Is(err, io.EOF)
		if err != nil && !last {
			return err
		}
		// Windows overlap, so each list is whole in at least one.
		for rest := range after(window, modulesStart) {
			text, _, whole := bytes.Cut(rest, []byte(modulesEnd))
			if info, err := debug.ParseBuildInfo("path\t" + string(text)); whole && err == nil {
				isGo = true
				if err := r.modules(info, at); err != nil {
					return err
				}
			}
		}
		for _, marker := range []string{versionInELF, versionInWasm} {
			for rest := range after(window, marker) {
				if m := goVersion.FindSubmatch(rest[:min(len(rest), 48)]); m != nil && (len(rest) >= 48 || last) {
					isGo = true
					stdlib.Version = "v" + string(m[1]) + cmp.Or(string(m[2]), ".0")
					if len(m[3]) > 0 {
						stdlib.Version += "-" + string(m[3]) + "." + string(m[4])
					}
				}
			}
		}
		_, _ = r.window.Discard(max(len(window)-maxModules, 0)) // the bytes are buffered
	}
	if !isGo {
		r.noteNative(at)
		return nil
	}
	return r.add(stdlib, at)
}

// after yields what follows each of the first few occurrences of marker. A program has more
// than one if it embeds or inspects other programs.
func after(window []byte, marker string) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for range 4 {
			var found bool
			_, window, found = bytes.Cut(window, []byte(marker))
			if !found || !yield(window[:min(len(window), maxModules)]) {
				return
			}
		}
	}
}

func (r *reader) modules(info *debug.BuildInfo, at string) error {
	for _, m := range append(info.Deps, &info.Main) {
		m = cmp.Or(m.Replace, m)
		if m.Version == "" || m.Version == "(devel)" { // a local directory
			continue
		}
		if err := r.add(Package{Ecosystem: Go, Name: m.Path, Version: m.Version}, at); err != nil {
			return err
		}
	}
	return nil
}
