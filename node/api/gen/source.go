package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// source is what the generator has read.
type source struct {
	fset      *token.FileSet
	document  document // openapi.in.yaml
	routes    []route
	types     map[string]declaration // of package wire
	constants map[string]string      // of package wire
	byHand    map[string]bool        // the client's hand-written methods
}

// declaration is a named type.
type declaration struct {
	doc string
	typ ast.Expr
}

// route is a rest.Route with its comment.
type route struct {
	name, doc, subject string
	method, path       string
	status             string
	in, out            ast.Expr // a type, a call of rest.Media, or nil
	params             []string
	public, once       bool
}

// wildcard matches a parameter in a route's path.
var wildcard = regexp.MustCompile(`\{(\w+)(\.\.\.)?\}`)

// file is a parsed Go file.
type file struct {
	*ast.File
	path, text string
}

func readSource(root string) (*source, error) {
	s := &source{fset: token.NewFileSet(), types: map[string]declaration{}, constants: map[string]string{}, byHand: map[string]bool{}}
	base, err := os.ReadFile(filepath.Join(root, "node/api/openapi.in.yaml"))
	if err != nil {
		return nil, err
	}
	return s, errors.Join(
		yaml.Unmarshal(base, &s.document),
		s.parse(root+"/node/client/wire/*.go", func(f file) error {
			s.declarations(f)
			stringConstants(f.File, s.constants)
			return nil
		}),
		s.parse(root+"/node/client/*.go", func(f file) error {
			for _, d := range f.Decls {
				if fn, ok := d.(*ast.FuncDecl); ok && fn.Recv != nil && types.ExprString(fn.Recv.List[0].Type) == "*Client" {
					s.byHand[fn.Name.Name] = true
				}
			}
			return nil
		}),
		s.parse(root+"/node/api/*.go", s.readRoutes),
		s.parse(root+"/node/api/*/*.go", s.readRoutes),
	)
}

// parse visits the files that match pattern, except tests and the generator's output.
func (s *source) parse(pattern string, visit func(file) error) error {
	paths, _ := filepath.Glob(pattern) // fails for a malformed pattern only
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") || filepath.Base(path) == "routes_gen.go" {
			continue
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		syntax, err := parser.ParseFile(s.fset, path, text, parser.ParseComments)
		if err == nil {
			err = visit(file{syntax, path, string(text)})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *source) declarations(f file) {
	for _, d := range f.Decls {
		if d, ok := d.(*ast.GenDecl); ok && d.Tok == token.TYPE && d.Doc != nil {
			spec := d.Specs[0].(*ast.TypeSpec)
			s.types[spec.Name.Name] = declaration{d.Doc.Text(), spec.Type}
		}
	}
}

// stringConstants collects the constants below n that consist of strings and of each other.
func stringConstants(n ast.Node, into map[string]string) {
	for n := range ast.Preorder(n) {
		if spec, ok := n.(*ast.ValueSpec); ok {
			for i, value := range spec.Values {
				if text := evaluate(value, into); text != "" {
					into[spec.Names[i].Name] = text
				}
			}
		}
	}
}

// evaluate returns the value of a constant string expression, or "".
func evaluate(e ast.Expr, constants map[string]string) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(e.Value)
		return text
	case *ast.Ident:
		return constants[e.Name]
	case *ast.BinaryExpr:
		if x, y := evaluate(e.X, constants), evaluate(e.Y, constants); x != "" && y != "" {
			return x + y
		}
	}
	return ""
}

// readRoutes reads the elements of []rest.Route literals that have a comment.
func (s *source) readRoutes(f file) error {
	constants := map[string]string{}
	stringConstants(f.File, constants)
	above := map[int]string{} // comments, by the line that follows them
	for _, c := range f.Comments {
		if at := s.fset.Position(c.Pos()); strings.TrimSpace(f.text[at.Offset-at.Column+1:at.Offset]) == "" {
			above[s.fset.Position(c.End()).Line+1] = c.Text()
		}
	}
	for n := range ast.Preorder(f.File) {
		list, ok := n.(*ast.CompositeLit)
		if !ok || list.Type == nil || types.ExprString(list.Type) != "[]rest.Route" {
			continue
		}
		for _, element := range list.Elts {
			at := s.fset.Position(element.Pos())
			literal, ok := element.(*ast.CompositeLit)
			if !ok || above[at.Line] == "" {
				continue // openapi.in.yaml describes it
			}
			rt := readRoute(literal, constants)
			rt.name, rt.doc, _ = strings.Cut(strings.TrimSpace(above[at.Line]), " ")
			rt.subject = strings.TrimSuffix(filepath.Base(f.path), ".go")
			if rt.method == "" || rt.path == "" || !token.IsExported(rt.name) {
				return fmt.Errorf("%s: a route needs a constant method and path, and a comment that starts with its name", at)
			}
			s.routes = append(s.routes, rt)
		}
	}
	return nil
}

func readRoute(literal *ast.CompositeLit, constants map[string]string) (rt route) {
	for _, field := range literal.Elts {
		field := field.(*ast.KeyValueExpr)
		value := field.Value
		if zero, ok := value.(*ast.CompositeLit); ok {
			value = zero.Type
		}
		switch types.ExprString(field.Key) {
		case "Method":
			rt.method = evaluate(value, constants)
		case "Path":
			rt.path = evaluate(value, constants)
		case "Params":
			rt.params = strings.Fields(evaluate(value, constants))
		case "Status":
			rt.status = types.ExprString(value)
		case "In":
			rt.in = value
		case "Out":
			rt.out = value
		case "Public":
			rt.public = true
		case "Once":
			rt.once = true
		}
	}
	return rt
}

// typeName returns the name that a type has in package wire.
func typeName(e ast.Expr) string { return strings.TrimPrefix(types.ExprString(e), "wire.") }

// media returns the argument of a call of rest.Media, or "".
func media(e ast.Expr) string {
	if call, ok := e.(*ast.CallExpr); ok {
		return evaluate(call.Args[0], nil)
	}
	return ""
}

func (rt route) conditional() bool { return slices.Contains(rt.params, "If-Match") }
