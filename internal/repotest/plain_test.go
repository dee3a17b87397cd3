package repotest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestConditionsAreNotLookups(t *testing.T) {
	t.Parallel()
	lookup := regexp.MustCompile(`map\[bool\]|slices\.Index\(\[\]bool\{`)
	for _, s := range sources(t) {
		if s.test() {
			continue
		}
		for _, m := range lookup.FindAllString(s.text, -1) {
			t.Errorf("%s: %s hides a condition: write if or switch", s.path, m)
		}
	}
}

func TestFalseGuardsAreFound(t *testing.T) {
	t.Parallel()
	const standIn = `package cmp; func Or[T comparable](all ...T) T { return all[0] }`
	const declarations = `package p
		import "cmp"
		type Refusal struct{}
		var (err error; do func() error; check func() *Refusal; name func() string)`
	for expr, want := range map[string]int{
		`cmp.Or(err, do())`:                1,
		`cmp.Or[error](do(), err, (do()))`: 1,
		`cmp.Or(check(), check())`:         1,
		`cmp.Or(do(), err)`:                0,
		`cmp.Or("", name())`:               0,
	} {
		fset, info := token.NewFileSet(), &types.Info{Types: map[ast.Expr]types.TypeAndValue{}}
		var last *types.Package
		config := types.Config{Importer: importer(func(string) *types.Package { return last })}
		for _, text := range []string{standIn, declarations + "; var _ = " + expr} {
			file, err := parser.ParseFile(fset, "", text, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			if last, err = config.Check(file.Name.Name, fset, []*ast.File{file}, info); err != nil {
				t.Fatal(err)
			}
		}
		if got := len(falseGuards(info)); got != want {
			t.Errorf("%s has %d false guards, want %d", expr, got, want)
		}
	}
}

// falseGuards finds the calls that follow the first argument of a cmp.Or over errors or refusals.
// They read as if an earlier failure skipped them, but they always run.
// TestReleaseTypeChecksOnOtherPlatforms applies this rule to the binary.
func falseGuards(info *types.Info) (found []token.Pos) {
	errorType := types.Universe.Lookup("error").Type()
	for expr, result := range info.Types {
		call, ok := expr.(*ast.CallExpr)
		if !ok || len(call.Args) < 2 {
			continue
		}
		if name, _, _ := strings.Cut(types.ExprString(call.Fun), "["); name != "cmp.Or" {
			continue
		}
		if !types.AssignableTo(result.Type, errorType) && !strings.HasSuffix(result.Type.String(), ".Refusal") {
			continue
		}
		for _, arg := range call.Args[1:] {
			for n := range ast.Preorder(arg) {
				if _, ok := n.(*ast.CallExpr); ok {
					found = append(found, n.Pos())
					break
				}
			}
		}
	}
	slices.Sort(found)
	return found
}
