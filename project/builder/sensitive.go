package builder

import (
	"context"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"strings"

	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/internal/filekind"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/project"
	"github.com/covey-dev/covey/project/manifest"
	"github.com/covey-dev/covey/project/npm"
)

// This file finds the files that should not be in a package. See published.go for those that visitors should not get.

// DatabaseWaiver begins the waivers that declare a database file temporary.
const DatabaseWaiver = "database:"

// vendored matches the files of dependencies, which often contain test keys and reference data.
var vendored = regexp.MustCompile(`(^|/)(node_modules|vendor|site-packages|botocore)/`)

// sharedHazards is fileHazards, but reads the files of a folder once for all functions that package them.
func (s *Source) sharedHazards(ctx context.Context, t *target, traits runtimeinfo.Traits, opts Options) []manifest.Hazard {
	if len(opts.Public) > 0 {
		return s.fileHazards(ctx, t, traits, opts.Public)
	}
	all, _ := once(opts.shared(), func() ([]manifest.Hazard, error) { return s.fileHazards(ctx, t, traits, nil), nil },
		"hazards", s.Dir, t.listDigest(), traits.Code, traits.WebServer)
	return all
}

// fileHazards checks the files of a package, of which public routes serve some folders.
func (s *Source) fileHazards(ctx context.Context, t *target, traits runtimeinfo.Traits, public []string) (all []manifest.Hazard) {
	if traits.Code == runtimeinfo.Binary { // the package is only the program
		return nil
	}
	tree := t.tree()
	served := map[string]bool{}
	for _, folder := range public {
		part := tree.below(folder)
		all = append(all, s.PublicHazards(ctx, part)...)
		for _, f := range part.Files {
			served[f.Name] = true
		}
	}
	installed := t.pythonPackageFiles()
	for _, f := range t.names {
		if f.Link != "" || installed[f.Name] || vendored.MatchString(f.Name) {
			continue
		}
		file := filekind.Named(f.Name)
		if t.kind == directory || file.IsSecret() { // another tool has filled an archive, usually with dependencies
			file = filekind.Of(t.files, f.Name)
		}
		name := s.nameOf(tree, f.Name)
		// Only a pattern that the owner has written brings a file such as .env here.
		if !served[f.Name] && file.IsSecret() && (t.kind != directory || !archive.IgnoredByDefault(f.Name)) {
			all = append(all, secretHazard(name))
		}
		if !served[f.Name] && traits.WebServer && file.IsDatabase() {
			all = append(all, DatabaseHazard(f.Name))
		}
	}
	return all
}

// pythonPackageFiles returns the files that pip has installed among a function's own, as `sam build` has it do.
func (t *target) pythonPackageFiles() map[string]bool {
	installed := map[string]bool{}
	for _, name := range t.matching(func(f archive.File) bool { return strings.HasSuffix(f.Name, ".dist-info/RECORD") }) {
		record, _ := archive.ReadText(t.files, name) // without it, the package's files are checked too
		for line := range strings.Lines(record) {
			file, _, _ := strings.Cut(line, ",")
			installed[path.Join(path.Dir(path.Dir(name)), file)] = true
		}
	}
	return installed
}

// nameOf returns the path of a tree's file from the function's folder, or else from the top of the tree.
func (s *Source) nameOf(tree Tree, name string) string {
	if dir, inside := project.Relative(s.Dir, tree.Dir); inside && tree.Dir != "" {
		return path.Join(dir, name)
	}
	return name
}

func secretHazard(name string) manifest.Hazard {
	return manifest.Hazard{Name: "package:" + name, OfPath: true, Reason: fmt.Sprintf(
		"%s looks like a secret, and code is stored and backed up without encryption; remove it or list it in %s, and use `covey secret set`", name, archive.IgnoreFile)}
}

// DatabaseHazard describes a web app's database file. Its name starts at the app's working directory, or is absolute.
func DatabaseHazard(name string) manifest.Hazard {
	return manifest.Hazard{Name: DatabaseWaiver + name, OfPath: true, Reason: fmt.Sprintf(
		"each instance would have its own database file %s, and lose what it writes there when it stops; keep the data in a table, a bucket or PostgreSQL, "+
			"or waive the file if it is temporary or read-only", name)}
}

// localPackageHazards checks those files of an installation that come from the project's own workspace.
func localPackageHazards(installed fs.FS, files []archive.File) (all []manifest.Hazard) {
	for _, f := range files {
		name, local := npm.LocalName(f.Name)
		if local && f.Link == "" && !vendored.MatchString(name) && filekind.Of(installed, f.Name).IsSecret() {
			all = append(all, secretHazard(name))
		}
	}
	return all
}
