package builder

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/project"
	"github.com/covey-dev/covey/project/tool"
)

// goBatch is the programs that one go command lists or builds. Each command loads the whole graph of
// packages, which takes longer than finding that a program is up to date.
type goBatch struct {
	dir string
	// packages are the command's arguments, such as ./cmd/a. If there are several, their base names differ.
	packages []string
}

// alone returns a batch with only the package or the file at path, and its argument in that.
func alone(path string) (_ goBatch, pkg string) {
	if filepath.Ext(path) == ".go" {
		return goBatch{filepath.Dir(path), []string{filepath.Base(path)}}, filepath.Base(path)
	}
	return goBatch{path, []string{"."}}, "."
}

// batchOf is like [alone], but adds the deploy's other programs of the same module.
func batchOf(ctx context.Context, path string, s *Shared) (_ goBatch, pkg string) {
	if s == nil || len(s.sources) < 2 {
		return alone(path)
	}
	batches, _ := once(s, func() (map[string]batchMember, error) { return planBatches(ctx, s.sources), nil }, "batches")
	if member, found := batches[memberKey(ctx, path)]; found {
		return *member.batch, member.pkg
	}
	return alone(path)
}

type batchMember struct {
	batch *goBatch
	pkg   string
}

func memberKey(ctx context.Context, dir string) string {
	return fmt.Sprintf("%q %q", project.RealPath(dir), goVariables(ctx))
}

// goVariables returns those of a function's variables that can change a program without cgo.
func goVariables(ctx context.Context) []string {
	return slices.DeleteFunc(tool.Variables(ctx), func(v string) bool { return !strings.HasPrefix(v, "GO") && !strings.HasPrefix(v, "CGO_") })
}

// majorVersion matches the folders that Go does not name a program after.
var majorVersion = regexp.MustCompile(`^v\d+$`)

// planBatches groups the functions that look like Go programs. A wrong guess only costs time.
func planBatches(ctx context.Context, sources []*Source) map[string]batchMember {
	members := map[string]batchMember{}
	groups := map[string][]*goBatch{}
	for _, s := range sources {
		dir := s.likelyGoProgram()
		if dir == "" {
			continue
		}
		ctx := tool.WithVariables(ctx, s.Manifest.Env)
		root, below := moduleOf(dir)
		name, key := path.Base(below), memberKey(ctx, dir)
		if _, known := members[key]; known || below == "." || majorVersion.MatchString(name) || strings.Contains(below, "...") {
			continue
		}
		group := fmt.Sprintf("%q %q %q", root, goVariables(ctx), s.Manifest.NodeSelector)
		i := slices.IndexFunc(groups[group], func(b *goBatch) bool { // Go writes the programs into one folder
			return !slices.ContainsFunc(b.packages, func(other string) bool { return strings.EqualFold(path.Base(other), name) })
		})
		if i < 0 {
			i = len(groups[group])
			groups[group] = append(groups[group], &goBatch{dir: root})
		}
		batch := groups[group][i]
		batch.packages = append(batch.packages, "./"+below)
		members[key] = batchMember{batch, "./" + below}
	}
	return members
}

// likelyGoProgram returns the absolute path of the package that a function will probably compile, or "".
func (s *Source) likelyGoProgram() string {
	m := s.Manifest
	traits := runtimeinfo.Of(m.Runtime)
	mayBeGo := m.Runtime == "" || traits.Code == runtimeinfo.Binary || traits.Native
	dir, err := filepath.Abs(filepath.Join(s.Dir, filepath.FromSlash(m.Code)))
	if err != nil || !mayBeGo || m.Build != "" || m.Image != "" {
		return ""
	}
	pkg, _ := (&target{path: dir}).goProgram(cmp.Or(m.Runtime, runtimeinfo.HTTP), m)
	dir = filepath.Join(dir, pkg)
	if !(&folder{dir: dir}).hasTopLevelMain() {
		return ""
	}
	return dir
}

// moduleOf returns the folder of the go.mod that applies to dir, and dir's path below that. Without one, that path is ".".
func moduleOf(dir string) (root, below string) {
	for root = dir; !project.Exists(filepath.Join(root, "go.mod")); root = filepath.Dir(root) {
		if root == filepath.Dir(root) || project.Exists(filepath.Join(root, "go.work")) { // a command in the root would not see it
			return dir, "."
		}
	}
	below, _ = filepath.Rel(root, dir) // both are absolute
	return root, filepath.ToSlash(below)
}

// inputs identifies a command for the batch among the inputs of [once].
func (b goBatch) inputs(ctx context.Context, p wire.Platform) string {
	variables := tool.Variables(ctx) // a lone function may need its own credentials for a private module
	if len(b.packages) > 1 {
		variables = goVariables(ctx)
	}
	return fmt.Sprintf("%q %q %q %s/%s", b.dir, b.packages, variables, p.OS, p.Arch)
}

// workspace returns the batch's GOWORK.
func (b goBatch) workspace(ctx context.Context, s *Shared) string {
	found, _ := once(s, func() (string, error) { return workspaceOf(ctx, b.dir), nil }, "workspace", b.dir, goVariables(ctx))
	return found
}

// goLinks describes what a program would link with cgo.
type goLinks struct {
	packages goPackages
	// cgo has those outside the standard library that use cgo.
	cgo []string
}

// listedPackage is a part of what `go list -json` prints.
type listedPackage struct {
	ImportPath               string
	Imports, CgoFiles, Match []string
	Standard, DepOnly        bool
}

// linksOf returns what the package or the file at path links. It is empty if Go fails.
func linksOf(ctx context.Context, path string, p wire.Platform, s *Shared) goLinks {
	batch, pkg := batchOf(ctx, path, s)
	links, found := batch.list(ctx, p, nil, s)[pkg]
	if !found && len(batch.packages) > 1 { // another package may be at fault
		batch, pkg = alone(path)
		links = batch.list(ctx, p, nil, s)[pkg]
	}
	return links
}

// list returns the links of the batch's packages, given the flags of their build.
func (b goBatch) list(ctx context.Context, p wire.Platform, flags []string, s *Shared) map[string]goLinks {
	all, _ := once(s, func() (map[string]goLinks, error) {
		list := []string{"go", "list", "-e", "-deps", "-buildvcs=false", "-json=ImportPath,Imports,CgoFiles,Match,Standard,DepOnly"}
		cmd := tool.Command(ctx, b.dir, slices.Concat(list, flags, b.packages)...)
		cmd.Env = append(cmd.Env, "GOOS="+p.OS, "GOARCH="+p.Arch, "GOWORK="+b.workspace(ctx, s), "CGO_ENABLED=1")
		out, _ := cmd.Output() // the build reports an error
		graph, links := map[string]*listedPackage{}, map[string]goLinks{}
		for listed := json.NewDecoder(bytes.NewReader(out)); ; {
			next := new(listedPackage)
			if listed.Decode(next) != nil {
				return links, nil
			}
			graph[next.ImportPath] = next // it follows its imports
			if !next.DepOnly && len(b.packages) == 1 {
				next.Match = b.packages
			}
			for _, pkg := range next.Match {
				links[pkg] = reachable(graph, next)
			}
		}
	}, "list", b.inputs(ctx, p), flags)
	return all
}

// reachable collects a program's packages.
func reachable(graph map[string]*listedPackage, main *listedPackage) (links goLinks) {
	seen := map[string]bool{}
	var visit func(id string)
	visit = func(id string) {
		name, _, _ := strings.Cut(id, " ") // with profile-guided optimization, each program has its own variant
		if seen[name] {
			return
		}
		seen[name] = true
		pkg := cmp.Or(graph[id], new(listedPackage))
		for _, imported := range pkg.Imports {
			visit(imported)
		}
		if len(pkg.CgoFiles) > 0 && !pkg.Standard {
			links.cgo = append(links.cgo, name)
		}
	}
	visit(main.ImportPath)
	links.packages = goPackages("\n" + strings.Join(slices.Sorted(maps.Keys(seen)), "\n") + "\n")
	return links
}

// goBuild is the result of building a batch.
type goBuild struct {
	// programs has the path of each package's program.
	programs map[string]string
	// flags are those that the module has needed, and output is what Go has printed.
	flags  []string
	output string
}

// build compiles the batch. Go first gets the programs of the last build from the build cache, and links only
// those whose build ID is not current. So Go alone decides what is stale.
func (b goBatch) build(ctx context.Context, p wire.Platform, opts Options) (goBuild, error) {
	return once(opts.shared(), func() (goBuild, error) {
		built := goBuild{programs: map[string]string{}}
		scratch, err := os.MkdirTemp(opts.Dir, "go-")
		if err != nil {
			return built, err
		}
		out := filepath.Join(scratch, "programs")
		if err := os.Mkdir(out, 0o700); err != nil {
			return built, err
		}
		kept, before := map[string]string{}, map[string]string{}
		for _, pkg := range b.packages {
			built.programs[pkg] = filepath.Join(out, path.Base(pkg))
			if len(b.packages) == 1 {
				built.programs[pkg] = filepath.Join(out, "program")
			}
			kept[pkg] = keptDir("go", project.RealPath(filepath.Join(b.dir, pkg)), p.OS, p.Arch, fmt.Sprint(opts.Debug, goVariables(ctx)))
			if restore(kept[pkg], "program", built.programs[pkg]) {
				if before[pkg] = buildID(built.programs[pkg]); before[pkg] == "" {
					_ = os.Remove(built.programs[pkg]) // Go would refuse to replace a damaged file
				}
			}
		}
		if len(b.packages) == 1 {
			out = built.programs[b.packages[0]]
		}
		if err := b.run(ctx, &built, out, filepath.Join(scratch, "module"), p, opts); err != nil {
			return built, err
		}
		for pkg, program := range built.programs {
			if id := buildID(program); id != "" && id != before[pkg] {
				keep(program, kept[pkg], "program")
			}
		}
		return built, nil
	}, "build", b.inputs(ctx, p), opts.Debug)
}
