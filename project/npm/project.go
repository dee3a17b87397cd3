// Package npm reads, installs and builds a project that has a package.json, with the tool that the project
// Uses itself: npm, pnpm or Yarn. It installs exactly what the lock file names, and runs the install script of a
// dependency only if the project allows it. A mistake in the project's files is a [project.InputError].
package npm

import (
	"cmp"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/tidwall/gjson"
	"go.yaml.in/yaml/v3"

	"github.com/covey-dev/covey/project"
)

// Project is a package, with the workspace and the tool that install it.
type Project struct {
	// dir is the package, and root its workspace or else the same.
	dir, root string
	// workspace means that root has members.
	workspace bool
	// members holds the workspace's patterns.
	members []string
	// tool is npm, pnpm or yarn. lock is its lock file, or "".
	tool, lock string
	// local lists the packages that file: and link: dependencies name.
	local []string
	// git lists the direct dependencies that come from a repository.
	git []string
	// allowed holds the dependencies whose scripts may run, as NAME or NAME@VERSION.
	allowed map[string]bool
	// scripted means that it has install scripts of its own, which may need any file and development dependencies.
	scripted bool
	// devTool is a development dependency that the command uses, or "". Such a tool may load any of the others.
	devTool string
	// moves means that the installed packages will not stay where they are.
	moves bool
	sums  []string
}

// Find finds the workspace of the package in dir, and its tool.
func Find(dir string) (*Project, error) {
	dir = project.RealPath(dir)
	p := &Project{dir: dir, root: dir, allowed: map[string]bool{}}
	var pnpm struct {
		Packages    []string
		OnlyBuilt   []string       `yaml:"onlyBuiltDependencies"`
		AllowBuilds map[string]any `yaml:"allowBuilds"`
	}
	for at := range project.Ancestors(dir) {
		file, _ := project.ReadText(at, "package.json") // a broken one above is no workspace
		text, _ := project.ReadText(at, "pnpm-workspace.yaml")
		own := pnpm
		if err := yaml.Unmarshal([]byte(text), &own); err != nil {
			return nil, project.Inputf("read %s/pnpm-workspace.yaml: %w", at, err)
		}
		members := slices.Concat(own.Packages, texts(file, "workspaces"), texts(file, "workspaces.packages"))
		isRoot := at == dir && (text != "" || len(members) > 0)
		if isRoot || project.IsMember(at, dir, members) {
			p.root = at
			p.workspace = true
			p.members = members
			pnpm = own
			break
		}
	}
	top, err := ReadPackage(p.root)
	if err != nil {
		return nil, err
	}
	own, err := ReadPackage(dir)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Concat(pnpm.OnlyBuilt, texts(top.text, "pnpm.onlyBuiltDependencies")) {
		p.allowed[name] = true
	}
	for name, allowed := range pnpm.AllowBuilds {
		p.allowed[name] = allowed == true
	}
	for _, list := range []string{"allowScripts", "dependenciesMeta"} {
		for name, value := range gjson.Get(top.text, list).Map() {
			p.allowed[name] = value.Type == gjson.True || value.Get("built").Bool()
		}
	}
	for at, file := range map[string]Package{p.root: top, dir: own} {
		p.scripted = p.scripted || len(file.installScripts(true)) > 0
		for _, list := range []map[string]string{file.Dependencies, file.Optional, file.Dev} {
			for name, version := range list {
				if regexp.MustCompile(`^(git|bitbucket:|[\w-]+/[\w.-]+(#|$))`).MatchString(version) {
					p.git = append(p.git, name)
				}
				if m := regexp.MustCompile(`^(?:(?:file|link|portal):(.+)|([./].*))$`).FindStringSubmatch(version); m != nil && project.Exists(project.Resolve(at, m[1]+m[2])) {
					p.local = append(p.local, project.Resolve(at, m[1]+m[2]))
				}
			}
		}
	}
	slices.Sort(p.local)
	return p, p.chooseTool(top)
}

// texts returns the strings in a list of a JSON document.
func texts(document, path string) (all []string) {
	for _, item := range gjson.Get(document, path).Array() {
		if item.Type == gjson.String {
			all = append(all, item.Str)
		}
	}
	return all
}

func (p *Project) chooseTool(top Package) error {
	named, _, _ := strings.Cut(top.PackageManager, "@")
	for _, l := range [][2]string{
		{"npm", "npm-shrinkwrap.json"}, {"npm", "package-lock.json"}, {"pnpm", "pnpm-lock.yaml"}, {"yarn", "yarn.lock"}, {"bun", "bun.lock"}, {"bun", "bun.lockb"},
	} {
		switch otherTool := named != "" && named != l[0]; {
		case otherTool || l[0] == p.tool || !project.Exists(filepath.Join(p.root, l[1])):
		case p.tool != "":
			return project.Inputf("%s has both %s and %s; delete the one that you do not use, or set packageManager in package.json", p.root, p.lock, l[1])
		default:
			p.tool = l[0]
			p.lock = l[1]
		}
	}
	p.tool = cmp.Or(p.tool, named)
	if p.tool == "" && project.Exists(filepath.Join(p.root, "pnpm-workspace.yaml")) {
		p.tool = "pnpm"
	}
	p.tool = cmp.Or(p.tool, "npm")
	if !slices.Contains([]string{"npm", "pnpm", "yarn"}, p.tool) {
		return project.Inputf("%s uses %s, and Covey runs only npm, pnpm and Yarn; install the packages yourself, and use --set noInstall=true", p.root, p.tool)
	}
	return nil
}

// Root returns the folder of the package's workspace, or else its own.
func (p *Project) Root() string { return p.root }

// IsMember reports whether the package lies below the root of a workspace.
func (p *Project) IsMember() bool { return p.root != p.dir }

// Tool returns npm, pnpm or yarn.
func (p *Project) Tool() string { return p.tool }

// RunsScripts reports whether an installation may run code of the project or of its dependencies.
func (p *Project) RunsScripts() bool { return p.scripted || len(p.allowed) > 0 }
