package npm

import (
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/tidwall/gjson"
	"go.yaml.in/yaml/v3"

	"github.com/covey-dev/covey/project"
)

// This file checks that an installed Node.js package is the one that the project means by its name.

// checkLocalPackages refuses an installation, made in a clone of the project, in which the registry's
// package has taken the place of one of the developer's own.
func (p *Project) checkLocalPackages(clone *Project) error {
	file, _ := ReadPackage(p.dir) // it was read before
	dev := p.devTool != ""
	fetched := func(dir string) bool { return IsInstalled(strings.TrimPrefix(dir, clone.root)) }
	for _, name := range file.names(dev) {
		here := FindPackage(p.dir, name)
		linked := here != "" && !IsInstalled(here)
		if linked && fetched(FindPackage(clone.dir, name)) && isRange(file.Dependencies[name]+file.Optional[name]+file.Dev[name]) {
			return project.Inputf("your %s is a link to %s, but %s installs the registry's package of that name; make it a member of a workspace or a file: dependency", name, here, p.tool)
		}
	}
	if !p.workspace {
		return nil
	}
	var wanted []string // by the project's own packages
	for _, dir := range slices.DeleteFunc(slices.Concat(closure(clone.dir, dev), closure(clone.root, dev)), fetched) {
		file, _ := ReadPackage(dir)
		wanted = append(wanted, file.names(dev)...)
	}
	return filepath.WalkDir(p.root, func(dir string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || !d.IsDir(): // the tool cannot find a member in an unreadable folder either
		case d.Name() == Modules || d.Name() == ".git":
			return fs.SkipDir
		case !project.Exists(clone.root + strings.TrimPrefix(dir, p.root)):
			if member, _ := ReadPackage(dir); slices.Contains(wanted, member.Name) && project.IsMember(p.root, dir, p.members) {
				return project.Inputf("the function needs %s, but the .coveyignore of %s leaves out %s", member.Name, p.root, dir)
			}
		}
		return nil
	})
}

// isRange reports whether a dependency's specifier selects a version of the registry's package with its name.
func isRange(specifier string) bool {
	return !regexp.MustCompile(`(?i)[:/@]|^\.|\.(tgz|tar|gz)$`).MatchString(specifier)
}

// borrowsName reports whether a dependency may have brought the package in dir from a URL, a repository, an
// alias or its own files. Such a package can take any name. The answer comes from the tool's records,
// because a package can write anything into its package.json.
func (p *Project) borrowsName(dir, name string) bool {
	for _, at := range []string{p.dir, p.root} {
		if file, _ := ReadPackage(at); file.Dependencies[name]+file.Optional[name]+file.Dev[name] != "" && FindPackage(at, name) == dir {
			return false // the project has chosen its source
		}
	}
	root, _ := filepath.EvalSymlinks(p.root) // the tool has just run in it
	path := filepath.ToSlash(strings.TrimPrefix(dir, root+string(filepath.Separator)))
	stored, isolated := strings.CutPrefix(path, Modules+"/.pnpm/")
	switch {
	case p.tool == "npm":
	case p.tool == "pnpm" && isolated: // it names a directory after the package's source
		return !regexp.MustCompile(`^` + regexp.QuoteMeta(strings.Replace(name, "/", "+", 1)) + `@\d[^/]*/node_modules/` + regexp.QuoteMeta(name) + `$`).MatchString(stored)
	case strings.Count(path, Modules+"/") > 1 && !p.hasPlaced(path):
		return true
	case p.tool == "pnpm":
		lock := readYAML(p.root, Modules+"/.pnpm/lock.yaml")
		return lock == nil || slices.ContainsFunc(lock, func(n *yaml.Node) bool { return asksForOtherSource(n, name) })
	default:
		lock, _ := project.ReadText(p.root, "yarn.lock")
		requests := regexp.MustCompile(`(?m)^"?`+regexp.QuoteMeta(name)+`@(?:npm:)?(.*?)"?:?\r?$`).FindAllStringSubmatch(strings.ReplaceAll(lock, ", ", "\n"), -1)
		return requests == nil || slices.ContainsFunc(requests, func(m []string) bool { return !isRange(m[1]) && !strings.HasPrefix(m[1], "patch:") })
	}
	recorded := false
	for _, lock := range []string{"package-lock.json", "npm-shrinkwrap.json", Modules + "/.package-lock.json"} {
		text, _ := project.ReadText(p.root, lock) // without a record, no script runs
		for at, entry := range gjson.Get(text, "packages").Map() {
			recorded = recorded || at == path && !entry.Get("inBundle").Bool()
			for _, list := range []string{"dependencies", "optionalDependencies", "peerDependencies"} {
				if specifier := entry.Get(list).Map()[name].Str; specifier != "" && IsInstalled(at) && !isRange(specifier) {
					return true
				}
			}
			if strings.HasPrefix(path, at+"/") && entry.Get("hasShrinkwrap").Bool() {
				return true
			}
		}
	}
	return !recorded
}

// hasPlaced reports whether pnpm or Yarn has recorded that it put a package at path. Otherwise it may be
// among another package's files. Yarn 1 records no places.
func (p *Project) hasPlaced(path string) bool {
	record := map[string]string{"pnpm": "/.modules.yaml", "yarn": "/.yarn-state.yml"}[p.tool]
	isPath := func(item *yaml.Node) bool { return item.Value == path }
	return slices.ContainsFunc(readYAML(p.root, Modules+record), func(n *yaml.Node) bool {
		return n.Kind == yaml.SequenceNode && slices.ContainsFunc(n.Content, isPath)
	})
}

// asksForOtherSource reports whether a node of pnpm's lock file is a mapping that gives name anything but a version.
func asksForOtherSource(n *yaml.Node, name string) bool {
	for i := 0; n.Kind == yaml.MappingNode && i < len(n.Content); i += 2 {
		version, _, _ := strings.Cut(n.Content[i+1].Value, "(") // its peers follow
		if n.Content[i].Value == name && !isRange(version) {
			return true
		}
	}
	return false
}

// readYAML returns every node of every document in a file, or nil if the file is missing or invalid.
func readYAML(dir, name string) (all []*yaml.Node) {
	text, _ := project.ReadText(dir, name)
	decoder := yaml.NewDecoder(strings.NewReader(text))
	for {
		document := new(yaml.Node)
		if err := decoder.Decode(document); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil
		}
		all = append(all, document)
	}
	for i := 0; i < len(all); i++ {
		all = append(all, all[i].Content...)
	}
	return all
}
