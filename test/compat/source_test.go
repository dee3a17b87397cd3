package compat

import (
	"bytes"
	"cmp"
	"encoding/json"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/covey-dev/covey/"

// source type-checks the product's packages. Unlike reflection, it sees constants and unexported types.
type source struct {
	t        *testing.T
	fset     *token.FileSet
	packages map[string]*sourcePackage // by import path
	importer types.Importer
}

// sourcePackage has the output of go list, and the result of [source.check].
type sourcePackage struct {
	ImportPath, Dir, Export string
	GoFiles, Imports        []string

	files []*ast.File
	info  types.Info
	scope *types.Scope
}

func loadSource(t *testing.T) *source {
	t.Helper()
	list := exec.CommandContext(t.Context(), "go", "list", "-deps", "-export", "-json=ImportPath,Dir,Export,GoFiles,Imports", module+"cmd/covey/cli")
	list.Stderr = os.Stderr
	out, err := list.Output()
	must(t, err)
	s := &source{t: t, fset: token.NewFileSet(), packages: map[string]*sourcePackage{}}
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		p := new(sourcePackage)
		must(t, decoder.Decode(p))
		s.packages[p.ImportPath] = p
	}
	s.importer = importer.ForCompiler(s.fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(s.packages[path].Export) })
	return s
}

// check returns the package in a folder of the repository, with its types.
func (s *source) check(dir string) *sourcePackage {
	p, ok := s.packages[module+dir]
	if !ok {
		s.t.Fatalf("there is no package %s; if it has moved, update this test", dir)
	}
	if p.scope != nil {
		return p
	}
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(s.fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		must(s.t, err)
		p.files = append(p.files, file)
	}
	p.info = types.Info{Types: map[ast.Expr]types.TypeAndValue{}}
	checked, err := (&types.Config{Importer: s.importer}).Check(p.ImportPath, s.fset, p.files, &p.info)
	must(s.t, err)
	p.scope = checked.Scope()
	return p
}

// constants records the values of the constants for which "NAME TYPE" matches a pattern.
func (s *source) constants(f facts, dir, pattern string) {
	scope, selects, found := s.check(dir).scope, regexp.MustCompile(pattern), false
	for _, name := range scope.Names() {
		if c, ok := scope.Lookup(name).(*types.Const); ok && selects.MatchString(name+" "+c.Type().String()) {
			f.add("%s.%s = %s", filepath.Base(dir), name, c.Val().ExactString())
			found = true
		}
	}
	if !found {
		s.t.Errorf("no constant of %s matches %s", dir, pattern)
	}
}

// document records the JSON of a named type, under a label that survives renaming the type.
func (s *source) document(f facts, label, dir, name string) {
	object := s.check(dir).scope.Lookup(name)
	if object == nil {
		s.t.Fatalf("%s has no type %s; if it was renamed, update this test", dir, name)
	}
	f.addJSON(label+" $", object.Type(), nil)
}

// addJSON records how encoding/json writes a type. above holds the enclosing types, which ends recursion.
func (f facts) addJSON(path string, t types.Type, above []types.Type) {
	t = types.Unalias(t)
	if named, ok := t.(*types.Named); ok {
		methods := types.NewMethodSet(types.NewPointer(t))
		encodesItself := methods.Lookup(nil, "MarshalJSON") != nil || methods.Lookup(nil, "MarshalText") != nil
		if encodesItself || t.String() == "time.Duration" || slices.Contains(above, t) {
			f.add("%s %s.%s", path, named.Obj().Pkg().Name(), named.Obj().Name())
			return
		}
		above = append(above, t)
	}
	switch t := t.Underlying().(type) {
	case *types.Pointer:
		f.addJSON(path, t.Elem(), above)
	case *types.Slice:
		f.addJSON(path+"[]", t.Elem(), above)
	case *types.Array:
		f.add("%s has %d elements", path, t.Len())
		f.addJSON(path+"[]", t.Elem(), above)
	case *types.Map:
		f.addJSON(path+"{key}", t.Key(), above)
		f.addJSON(path+"{}", t.Elem(), above)
	case *types.Struct:
		f.add("%s object", path)
		for i := range t.NumFields() {
			name, options, _ := strings.Cut(reflect.StructTag(t.Tag(i)).Get("json"), ",")
			switch field := t.Field(i); {
			case field.Embedded() && name == "":
				f.addJSON(path, field.Type(), above)
			case !field.Exported() || name == "-":
			case strings.Contains(options, "string"):
				f.addJSON(path+"."+cmp.Or(name, field.Name())+" quoted", field.Type(), above)
			default:
				f.addJSON(path+"."+cmp.Or(name, field.Name()), field.Type(), above)
			}
		}
	default:
		f.add("%s %s", path, t)
	}
}
