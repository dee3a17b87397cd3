package builder

import (
	"archive/zip"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/internal/language"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/project"
	"github.com/covey-dev/covey/project/manifest"
	"github.com/covey-dev/covey/project/npm"
	"github.com/covey-dev/covey/project/tool"
)

// dependencies says where a language's packages are declared, and where they go.
type dependencies struct{ language, project, into string }

// project returns the directory that has one of the files: the code's, or else the
// manifest's. It returns "" if neither does, or if nothing is to be installed.
func (s *Source) project(t *target, files ...string) string {
	for _, dir := range []string{t.dir, s.Dir} {
		for _, name := range files {
			if t.kind == directory && !s.Manifest.NoInstall && project.Exists(filepath.Join(dir, name)) {
				return dir
			}
		}
	}
	return ""
}

// npmProject returns the directory whose package.json replaces the developer's
// node_modules, or "". That directory is kept if a build may have made it, unless it is part of a workspace.
func (s *Source) npmProject(t *target) string {
	dir := s.project(t, "package.json")
	if dir == "" {
		return ""
	}
	if (s.Manifest.Build != "" || t.dir != s.Dir) && project.Exists(filepath.Join(t.dir, npm.Modules)) {
		if p, err := npm.Find(dir); err != nil || !p.IsMember() {
			return ""
		}
	}
	if file, err := npm.ReadPackage(dir); err == nil && len(file.Dependencies)+len(file.Optional)+len(file.Dev) == 0 && !npm.NeedsInstall(dir, file) {
		return ""
	}
	return dir
}

// dependencies lists what to install for a runtime.
func (s *Source) dependencies(t *target, runtime string, output io.Writer) (all []dependencies) {
	traits := runtimeinfo.Of(runtime)
	if dir := s.npmProject(t); dir != "" && traits.MayUse(language.NodeJS) {
		all = append(all, dependencies{language.NodeJS, dir, "node_modules/"})
	}
	dir := s.project(t, "requirements.txt", "pyproject.toml", "Pipfile.lock", "pylock.toml")
	if dir == "" || !traits.MayUse(language.Python) {
		return all
	}
	for _, f := range t.names {
		top, _, ok := strings.Cut(f.Name, ".dist-info/")
		if ok && (s.Manifest.Build != "" || !strings.Contains(top, "/")) {
			project.Sayf(output, "warning: the directory already has Python packages (%s), so Covey installs none", top)
			return all
		}
	}
	if traits.LambdaAPI {
		return append(all, dependencies{language.Python, dir, ""})
	}
	return append(all, dependencies{language.Python, dir, "vendor/"})
}

// archives packages the target: once if it runs anywhere, or else once per platform. An
// existing zip without layers is used as it is, so Lambda packages run unmodified.
func (t *target) archives(ctx context.Context, deps []dependencies, opts Options) (all []Artifact, err error) {
	switch {
	case t.packErr != nil:
		return nil, t.packErr
	case len(t.names)+len(t.generated) == 0 && t.command != "":
		return nil, project.Inputf("%s: there are no files to deploy; for a line of shell, run `covey deploy NAME --command LINE` without a path", t.path)
	case len(t.names)+len(t.generated) == 0:
		return nil, project.Inputf("%s: there are no files to deploy", t.path)
	}
	t.mentionDotenv(opts.Output)
	own := Artifact{Path: t.zip}
	if own.OS, own.Arch, err = t.platform(); err != nil || t.zip != "" && len(t.layers)+len(deps) == 0 {
		if err == nil {
			own.describe(t.entries(), nil)
		}
		return []Artifact{own}, err
	}
	for _, p := range opts.targets(own.Arch) {
		a := Artifact{Path: filepath.Join(opts.Dir, p.Arch+".zip"), OS: own.OS, Arch: own.Arch}
		native, err := t.pack(ctx, &a, deps, p, opts)
		if err != nil {
			return nil, err
		}
		if native && a.Arch == "" {
			a.OS = p.OS
			a.Arch = p.Arch
		}
		all = append(all, a)
		if !native {
			break
		}
	}
	return all, nil
}

// pack writes the archives for one platform, and reports whether it added native code.
func (t *target) pack(ctx context.Context, a *Artifact, deps []dependencies, p wire.Platform, opts Options) (native bool, err error) {
	if t.goBuild != "" {
		program, err := compile(ctx, filepath.Join(t.path, t.goBuild), p, opts)
		if err != nil {
			return false, err
		}
		if t.generated[bootstrap], err = os.ReadFile(program); err != nil {
			return false, err
		}
	}
	trees, err := t.install(ctx, deps, p, opts)
	if err != nil {
		return false, err
	}
	native = t.goBuild != ""
	var installations []string
	for _, tree := range trees {
		native = native || tree.Native
		installations = append(installations, tree.ID, tree.into)
	}
	shared := opts.shared()
	if len(t.layers) > 0 {
		shared = nil
	}
	generated := t.generatedDigest()
	made, err := once(shared, func() (packed, error) { return t.packFiles(ctx, a.Path, trees, generated, p, opts) },
		"pack", t.listDigest(), generated, installations)
	if err != nil {
		return false, err
	}
	made.OS = a.OS
	made.Arch = a.Arch
	*a = made.Artifact
	t.hazards = append(t.hazards, made.hazards...)
	return native, nil
}

// packed is a package, and the hazards of its installed files.
type packed struct {
	Artifact
	hazards []manifest.Hazard
}

// packFiles writes the archive of the code to a path, and finds the digests of the other parts.
func (t *target) packFiles(ctx context.Context, to string, trees []installedTree, generated string, p wire.Platform, opts Options) (made packed, _ error) {
	own, installed, hazards := t.collect(trees)
	code, groups, err := split(own, installed)
	if err != nil {
		return made, t.inputError(err)
	}
	made = packed{Artifact{Path: to}, hazards}
	made.describe(code, groups)
	now := time.Now()
	if made.Parts, err = packParts(ctx, groups, opts, now); err == nil {
		made.Blob, err = t.packCode(to, code, generated, p, opts, now)
	}
	if err != nil {
		return made, fmt.Errorf("pack %s: %w", t.path, err)
	}
	return made, nil
}

// minKeptCode is the size from which compressing a function's code takes longer than finding it in the build cache.
const minKeptCode = 128 << 10

// packCode is writeCode, but takes a large archive from the build cache if none of its files has changed.
func (t *target) packCode(to string, code []entry, generated string, p wire.Platform, opts Options, now time.Time) (wire.Blob, error) {
	size := weightOf(code)
	for _, content := range t.generated {
		size += int64(len(content))
	}
	var kept, before, record string
	if size >= minKeptCode {
		text, changed, err := stamp(code)
		if err == nil && now.Sub(changed) > racyTime { // writeCode reports a missing file
			before = text
			record = recordOf("code " + before + generated)
			kept = keptDir(append([]string{"code", project.RealPath(t.path), t.goBuild, p.Arch}, slices.Sorted(maps.Keys(t.generated))...)...)
		}
	}
	if restore(kept, before+generated, to) {
		if blob, found := recall(record, to); found {
			return blob, nil
		}
	}
	if err := t.writeCode(to, code); err != nil {
		return wire.Blob{}, err
	}
	if kept == "" {
		return HashFile(to)
	}
	if after, _, err := stamp(code); err != nil || after != before {
		return HashFile(to)
	}
	keep(to, kept, before+generated)
	return hashInto(record, to, opts)
}

// writeCode writes an archive of the generated files and the entries.
func (t *target) writeCode(to string, code []entry) error {
	_ = os.Remove(to) // an earlier one may be a link into the cache
	f, err := os.Create(to)
	if err != nil {
		return err
	}
	w := archive.NewWriter(f)
	for _, name := range slices.Sorted(maps.Keys(t.generated)) {
		file := archive.File{Name: name, Exec: name == bootstrap || path.Dir(name) == "bin"}
		if err = w.AddContent(file, bytes.NewReader(t.generated[name])); err != nil {
			break
		}
	}
	for i := 0; i < len(code) && err == nil; i++ {
		err = code[i].addTo(w)
	}
	return errors.Join(err, w.Close(), f.Close())
}

// entries returns the target's own files.
func (t *target) entries() (all []entry) {
	if zr, ok := t.files.(*zip.Reader); ok {
		for _, f := range zr.File {
			all = append(all, zipEntry(f, t.path))
		}
		return all
	}
	from := &fileSet{path: t.dir, files: t.files}
	for _, f := range t.names {
		all = append(all, from.entry(f, t.into))
	}
	return all
}

// installedTree is an installation with its directory in the cache, and its place in the package.
type installedTree struct {
	installation
	dir, into string
}

// install installs the dependencies.
func (t *target) install(ctx context.Context, deps []dependencies, p wire.Platform, opts Options) (trees []installedTree, _ error) {
	for _, d := range deps {
		dir, err := once(opts.shared(), func() (string, error) { return Install(ctx, d.project, d.language, t.command, p, opts.Output) },
			"install", d.project, d.language, t.command, p.OS, p.Arch, p.Versions, tool.Variables(ctx))
		if err != nil {
			return nil, err
		} else if dir == "" {
			continue
		}
		if notes, _ := project.ReadText(filepath.Dir(dir), notesFile); notes != "" {
			project.Sayf(opts.Output, "%s", strings.TrimSpace(notes))
		}
		list, err := once(opts.shared(), func() (installation, error) { return listInstalled(dir) }, "installed", dir)
		if err != nil {
			return nil, fmt.Errorf("read the build cache: %w; delete %s", err, filepath.Dir(dir))
		}
		trees = append(trees, installedTree{list, dir, d.into})
	}
	return trees, nil
}

// collect returns the target's own files, and those of the dependencies and the layers. Of the files with one name, the package gets the first.
func (t *target) collect(trees []installedTree) (own, installed []entry, hazards []manifest.Hazard) {
	own = t.entries()
	for _, d := range trees {
		from := &fileSet{path: d.dir, files: os.DirFS(d.dir), id: d.ID}
		hazards = append(hazards, localPackageHazards(from.files, d.Files)...)
		packages := map[string]bool{}
		for _, f := range d.Files {
			packages[packageOf(f.Name)] = true
			installed = append(installed, from.entry(f, d.into))
		}
		own = slices.DeleteFunc(own, func(e entry) bool { // stale copies
			rest, ok := strings.CutPrefix(e.Name, d.into)
			vendored := ok && d.into != ""
			return vendored && e.zipped == nil && packages[packageOf(rest)]
		})
	}
	installed = append(installed, t.layerEntries(own, installed)...)
	taken := map[string]bool{}
	for name := range t.generated {
		taken[name] = true
	}
	return withoutTaken(own, taken), withoutTaken(installed, taken), hazards
}

// withoutTaken drops the entries whose names are taken, and takes those of the others.
func withoutTaken(entries []entry, taken map[string]bool) (kept []entry) {
	for _, e := range entries {
		if !taken[e.Name] {
			taken[e.Name] = true
			kept = append(kept, e)
		}
	}
	return kept
}

// HashFile returns the digest and the size of a package.
func HashFile(path string) (wire.Blob, error) {
	f, err := os.Open(path)
	if err != nil {
		return wire.Blob{}, fmt.Errorf("read code: %w", err)
	}
	defer f.Close() // read-only
	sum := sha256.New()
	size, err := io.Copy(sum, f)
	return wire.Blob{Digest: fmt.Sprintf("sha256:%x", sum.Sum(nil)), Size: uint64(size)}, err
}

// packageOf returns the first element of a path, without a version.
func packageOf(name string) string {
	if end := strings.IndexAny(name, "/-"); end > 0 {
		name = name[:end]
	}
	return strings.ToLower(name)
}

// mentionDotenv says that the variables in .env stay on this machine.
func (t *target) mentionDotenv(output io.Writer) {
	if _, err := fs.Stat(t.files, ".env"); err == nil && t.kind == directory && !t.has(".env") {
		project.Sayf(output, "note: .env is not packaged; --env-file sets variables from a file")
	}
}
