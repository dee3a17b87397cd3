// Package sbom lists the third-party packages in a function's code, and writes such a list
// as CycloneDX.
//
// It reads the metadata that package managers and compilers leave behind, and runs nothing.
// The code is untrusted, so memory, disk space and work are bounded. Code that was copied or
// bundled without its metadata goes unnoticed.
package sbom

import (
	"archive/zip"
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/internal/errdefs"
)

// Ecosystem is a package registry, named as in OSV.
type Ecosystem string

// The ecosystems that Read recognizes.
const (
	Go    Ecosystem = "Go"
	Maven Ecosystem = "Maven"
	NPM   Ecosystem = "npm"
	PyPI  Ecosystem = "PyPI"
)

// Ecosystems returns all of them.
func Ecosystems() []Ecosystem { return []Ecosystem{Go, Maven, NPM, PyPI} }

// Package is one version of a package.
type Package struct {
	Ecosystem Ecosystem `json:"ecosystem"`
	// Name is GROUP:ARTIFACT for Maven, or only the artifact if the jar does not state its group.
	Name string `json:"name"`
	// Version is empty if it is unknown.
	Version string `json:"version"`
	// Path is the first file in which the package was found. "!" leads into a jar.
	Path string `json:"path,omitempty"`
	// Vendor is set for a jar without a group. It is a word from the jar's class names that
	// the group probably contains, such as "springframework".
	Vendor string `json:"vendor,omitempty"`
	// Provided marks a package that comes from the cluster and not from the function's code.
	Provided bool `json:"provided,omitempty"`
}

// Inventory is the content of some code.
type Inventory struct {
	// Packages is sorted, and has each version of a package once.
	Packages []Package `json:"packages"`
	// Languages lists the ecosystems whose source or class files are present.
	Languages []Ecosystem `json:"languages,omitempty"`
	// Native is the first native library or program that is not written in Go, or empty. Its content is unknown.
	Native string `json:"native,omitempty"`
	// Incomplete says why packages may be missing. It is usually empty.
	Incomplete string `json:"incomplete,omitempty"`
}

const (
	maxPackages = 10_000
	// maxText limits a package's name, version and path. npm allows names of 214 bytes.
	maxText = 256
	// maxInflated limits the bytes that Read decompresses, and so its time and scratch space.
	maxInflated = 3 * maxNested
	// maxNested limits an archive or program within the code.
	maxNested = 250 << 20
	// maxDepth is how many archives may enclose a file, as in zip, war and jar.
	maxDepth = 3
	// maxEntries limits the entries of all open archives, whose directories are in memory.
	maxEntries = 150_000
	// minProgram is less than the smallest Go program.
	minProgram = 256 << 10
)

// errLimit ends the reading of code that exceeds a limit.
var errLimit = errors.New("the code exceeds the scanner's limits")

// Read lists the packages in a zip or an executable. It copies nested archives to the
// directory scratch. Damaged or excessive content sets Inventory.Incomplete; an error means
// that reading again may succeed.
func Read(ctx context.Context, code io.ReaderAt, size int64, scratch string) (*Inventory, error) {
	r := newReader(ctx, scratch, maxInflated)
	head := make([]byte, 4)
	_, _ = code.ReadAt(head, 0) // shorter code is no program
	var err error
	if isProgram(head) {
		err = r.program(io.NewSectionReader(code, 0, size), "")
	} else {
		err = r.archive(code, size, "", 1)
	}
	return r.inventory(err)
}

// inventory returns what the reader found before it ended with err.
func (r *reader) inventory(err error) (*Inventory, error) {
	if _, local := errors.AsType[*os.PathError](err); local || r.ctx.Err() != nil {
		return nil, fmt.Errorf("list packages: %w", cmp.Or(r.ctx.Err(), err))
	}
	inv := &Inventory{Languages: slices.Sorted(maps.Keys(r.languages)), Native: r.native}
	if err := cmp.Or(err, r.skipped); err != nil {
		inv.Incomplete = clip(err.Error())
	}
	for p, at := range r.found {
		p.Path = at
		inv.Packages = append(inv.Packages, p)
	}
	inv.Add(nil)
	return inv, nil
}

// Add adds the packages that inv lacks, up to twice the limit of one archive.
func (inv *Inventory) Add(packages []Package) {
	order := func(a, b Package) int {
		return cmp.Or(cmp.Compare(a.Ecosystem, b.Ecosystem), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Version, b.Version), cmp.Compare(a.Vendor, b.Vendor))
	}
	all := slices.Concat(inv.Packages, packages)
	slices.SortStableFunc(all, order)
	inv.Packages = slices.CompactFunc(all, func(a, b Package) bool { return order(a, b) == 0 })
	if len(inv.Packages) > 2*maxPackages {
		inv.Packages = inv.Packages[:2*maxPackages]
		inv.Incomplete = errLimit.Error()
	}
}

// reader holds the state of one Read.
type reader struct {
	ctx     context.Context
	scratch string
	limit   int64 // of decompressed bytes
	left    int64 // of limit
	entries int   // in the open archives
	window  *bufio.Reader

	found     map[Package]string // the values are the paths
	languages map[Ecosystem]bool
	native    string
	skipped   error // about the first file that could not be read
}

func newReader(ctx context.Context, scratch string, limit int64) *reader {
	return &reader{ctx: ctx, scratch: scratch, limit: limit, left: limit, found: map[Package]string{}, languages: map[Ecosystem]bool{}}
}

// add records a package. Its texts end up on terminals, so they must be printable.
func (r *reader) add(p Package, at string) error {
	p.Name = clip(p.Name)
	p.Version = clip(p.Version)
	p.Vendor = clip(p.Vendor)
	if _, ok := r.found[p]; ok || p.Name == "" {
		return nil
	}
	if len(r.found) == maxPackages {
		return fmt.Errorf("%w: it has more than %d packages", errLimit, maxPackages)
	}
	r.found[p] = clip(at)
	return nil
}

// clip returns a short, printable copy of text.
func clip(text string) string {
	return strings.Clone(strings.Map(func(c rune) rune {
		if !unicode.IsPrint(c) || c == utf8.RuneError {
			return '?'
		}
		return c
	}, text[:min(len(text), maxText)]))
}

// archive reads the zip at the given path, which is empty for the code itself.
func (r *reader) archive(code io.ReaderAt, size int64, at string, depth int) error {
	zr, err := archive.Open(code, size, archive.Limits{Files: maxEntries - r.entries})
	if errors.Is(err, archive.ErrNotZip) {
		return nil // a script, or a file that is only named like a jar
	} else if err != nil {
		return err
	}
	r.entries += len(zr.File)
	defer func() { r.entries -= len(zr.File) }()
	if r.entries > maxEntries {
		return fmt.Errorf("%w: it has more than %d files", errLimit, maxEntries)
	}
	prefix := strings.TrimPrefix(at+"!", "!")
	installed := false
	for _, f := range zr.File {
		if !f.Mode().IsRegular() {
			continue
		}
		installed = installed || strings.HasPrefix(f.Name, "node_modules/")
		if err := r.file(f.Open, prefix+f.Name, r.parser(f.Name, f.UncompressedSize64, depth)); err != nil {
			return err
		}
	}
	if at != "" {
		return r.unnamedJar(zr, at)
	}
	// A bundle has no node_modules, but its lock file says what went into it.
	if i := slices.IndexFunc(zr.File, func(f *zip.File) bool { return f.Name == npmLock }); i >= 0 && !installed {
		return r.file(zr.File[i].Open, npmLock, r.lockFile)
	}
	return nil
}

// parser reads one file, whose path is at.
type parser func(content io.Reader, at string) error

// parser returns the parser for a file, or nil. It also notes the file's language, or that it is native.
func (r *reader) parser(name string, size uint64, depth int) parser {
	dir, base := path.Split(name)
	switch ext := path.Ext(base); {
	case ext == ".py" || ext == ".pyc":
		r.languages[PyPI] = true
	case ext == ".js" || ext == ".mjs" || ext == ".cjs":
		r.languages[NPM] = true
	case ext == ".class":
		r.languages[Maven] = true
	case base == "METADATA" && strings.HasSuffix(dir, ".dist-info/"), ext == ".egg-info",
		base == "PKG-INFO" && strings.HasSuffix(strings.ToLower(dir), "egg-info/"):
		return r.pythonMetadata
	case base == "package.json" && isNodeModule(path.Clean(dir)):
		return r.packageJSON
	case base == "pom.properties" && strings.Contains(dir, "META-INF/maven/"):
		return r.pomProperties
	case ext == ".gemspec" && path.Base(dir) == "specifications":
		return unsupported("Ruby's gems")
	case strings.HasSuffix(base, ".deps.json"):
		return unsupported("NuGet's packages")
	case slices.Contains([]string{".jar", ".war", ".whl", ".egg"}, ext), ext == ".zip" && depth == 1:
		return func(content io.Reader, at string) error { return r.nested(content, at, depth+1) }
	case ext == ".so" || strings.Contains(base, ".so."):
		r.noteNative(name)
	case size >= minProgram:
		return r.program
	case ext == ".node":
		r.noteNative(name)
	}
	return nil
}

func (r *reader) noteNative(at string) {
	if r.native == "" {
		r.native = clip(cmp.Or(at, "the executable"))
	}
}

// unsupported returns a parser that marks the inventory as incomplete, so that no policy takes it for clean.
func unsupported(packages string) parser {
	return func(io.Reader, string) error { return errors.New("the scan does not cover " + packages) }
}

// file parses one entry. It returns only the errors that end the whole Read.
func (r *reader) file(open func() (io.ReadCloser, error), at string, parse parser) error {
	if parse == nil {
		return r.ctx.Err()
	}
	content, err := open()
	if err == nil {
		defer content.Close()
		r.left -= 4 << 10 // opening costs time too
		err = parse(meter{r, content}, at)
	}
	if _, local := errors.AsType[*os.PathError](err); local || errors.Is(err, errLimit) {
		return err
	}
	if err != nil && r.skipped == nil {
		r.skipped = fmt.Errorf("read %s: %w", at, err)
	}
	return r.ctx.Err()
}

// meter charges what it reads to the reader's limit.
type meter struct {
	r       *reader
	content io.Reader
}

func (m meter) Read(p []byte) (int, error) {
	if m.r.left <= 0 {
		return 0, fmt.Errorf("%w: it unpacks to more than %d MiB", errLimit, m.r.limit>>20)
	}
	n, err := m.content.Read(p)
	m.r.left -= int64(n)
	return n, cmp.Or(m.r.ctx.Err(), err)
}

// nested reads an archive inside another. Zip needs random access, hence the copy.
func (r *reader) nested(content io.Reader, at string, depth int) error {
	if depth > maxDepth {
		return errors.New("archives are nested too deeply")
	}
	f, err := os.CreateTemp(r.scratch, "sbom-*")
	if err != nil {
		return err
	}
	defer f.Close()
	if err := os.Remove(f.Name()); err != nil { // a crash then leaves nothing behind
		return err
	}
	size, err := io.Copy(f, io.LimitReader(content, maxNested+1))
	if err != nil {
		return err
	} else if size > maxNested {
		return errdefs.ErrTooLarge
	}
	return r.archive(f, size, at, depth)
}
