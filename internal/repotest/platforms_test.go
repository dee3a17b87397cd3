package repotest

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"strings"
	"testing"
)

// Cross-compiling a release takes minutes for each platform. Type-checking it takes seconds,
// and finds the usual mistake: a name that exists only on some platforms.
// The house rules that need types run here too, which saves a second pass.
func TestReleaseTypeChecksOnOtherPlatforms(t *testing.T) {
	t.Parallel()
	fset, parsed := token.NewFileSet(), map[string]*ast.File{}
	graph := references{}
	for _, platform := range []string{"darwin/arm64", "linux/arm64"} {
		system, arch, _ := strings.Cut(platform, "/")
		checked := map[string]*types.Package{"unsafe": types.Unsafe}
		// go list prints each package after its dependencies.
		for _, p := range listWith(t, []string{"GOOS=" + system, "GOARCH=" + arch, "CGO_ENABLED=0"}, "-deps", "./cmd/covey") {
			if p.ImportPath == "unsafe" {
				continue
			}
			var files []*ast.File
			for _, name := range p.GoFiles {
				path := filepath.Join(p.Dir, name)
				if parsed[path] == nil {
					file, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
					if err != nil {
						t.Fatal(err)
					}
					parsed[path] = file
				}
				files = append(files, parsed[path])
			}
			ours, info := within(p.ImportPath, module), new(types.Info)
			if ours && system == "linux" {
				info.Types = map[ast.Expr]types.TypeAndValue{}
				info.Defs = map[*ast.Ident]types.Object{}
				info.Uses = map[*ast.Ident]types.Object{}
			}
			config := types.Config{
				IgnoreFuncBodies: !ours,
				Sizes:            types.SizesFor("gc", arch),
				Importer:         importer(func(path string) *types.Package { return checked[cmp.Or(p.ImportMap[path], path)] }),
				Error:            func(err error) { t.Errorf("%s: %v", platform, err) },
			}
			checked[p.ImportPath], _ = config.Check(p.ImportPath, fset, files, info)
			if info.Uses != nil {
				graph.add(files, info)
			}
			for _, pos := range falseGuards(info) {
				t.Errorf("%s: cmp.Or makes this call even after an error: write `if err != nil`", fset.Position(pos))
			}
		}
	}
	t.Run("ReplicasReachNoLimit", graph.checkReplicas)
}

type importer func(path string) *types.Package

func (i importer) Import(path string) (*types.Package, error) { return i(path), nil }
