package main

import (
	"bytes"
	"cmp"
	"fmt"
	"go/ast"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/covey-dev/covey/internal/stable"
)

type object = map[string]any

// document is an OpenAPI document.
type document struct {
	OpenAPI    string            `yaml:"openapi"`
	Info       object            `yaml:"info"`
	Servers    []any             `yaml:"servers"`
	Security   []any             `yaml:"security"`
	Paths      map[string]object `yaml:"paths"`
	Components map[string]object `yaml:"components"`
}

// openAPI completes the hand-written document with the routes and the types that it refers to.
func (s *source) openAPI() ([]byte, error) {
	doc := s.document
	for _, rt := range s.routes {
		path := wildcard.ReplaceAllString(rt.path, "{$1}")
		if doc.Paths[path] == nil {
			doc.Paths[path] = object{}
		}
		doc.Paths[path][strings.ToLower(rt.method)] = s.operation(rt)
	}
	markExperimental(doc)
	schemas := object{}
	doc.Components["schemas"] = schemas
	for { // until no new schema refers to another
		text, err := encode(doc)
		known := len(schemas)
		for _, match := range regexp.MustCompile(`#/components/schemas/(\w+)`).FindAllSubmatch(text, -1) {
			name := string(match[1])
			d, ok := s.types[name]
			if !ok {
				return nil, fmt.Errorf("package wire has no documented type %s", name)
			}
			schemas[name] = with(s.schema(d.typ), "description", name+" "+s.prose(strings.TrimPrefix(d.doc, name), jsonNames(d.typ)))
		}
		if len(schemas) == known {
			return text, err
		}
	}
}

// markExperimental marks the operations outside the stable core, for programs and for readers.
func markExperimental(doc document) {
	for path, operations := range doc.Paths {
		for method, value := range operations {
			if !slices.Contains(stable.Operations(), strings.ToUpper(method)+" "+path) {
				op := value.(object)
				op["summary"] = fmt.Sprint(op["summary"], " (experimental)")
				op["x-experimental"] = true
			}
		}
	}
}

func encode(doc document) ([]byte, error) {
	var tree yaml.Node
	if err := tree.Encode(doc); err != nil {
		return nil, err
	}
	compact(&tree)
	var text bytes.Buffer
	encoder := yaml.NewEncoder(&text)
	encoder.SetIndent(2)
	err := encoder.Encode(&tree)
	return append([]byte("# Generated from openapi.in.yaml and the routes by make generate. DO NOT EDIT.\n"), text.Bytes()...), err
}

// compact puts short collections on one line, and returns the approximate length of n.
func compact(n *yaml.Node) int {
	length := len(n.Value) + 2
	for _, child := range n.Content {
		length += compact(child)
	}
	if n.Kind != yaml.ScalarNode && length < 100 {
		n.Style = yaml.FlowStyle
	}
	return length
}

func ref(kind, name string) object { return object{"$ref": "#/components/" + kind + "/" + name} }

// with sets a key, unless the text is empty.
func with(o object, key, text string) object {
	if text != "" {
		o[key] = text
	}
	return o
}

func (s *source) operation(rt route) object {
	summary, description, _ := strings.Cut(s.prose(rt.doc, nil), ". ")
	op := with(object{
		"operationId": strings.ToLower(rt.name[:1]) + rt.name[1:], "tags": []string{rt.subject},
		"summary": strings.ToUpper(summary[:1]) + strings.TrimSuffix(summary[1:], "."),
	}, "description", description)
	if acronym := regexp.MustCompile(`^[A-Z]+$`); acronym.MatchString(rt.name) {
		op["operationId"] = strings.ToLower(rt.name)
	}
	var params []object
	for _, match := range wildcard.FindAllStringSubmatch(rt.path, -1) {
		params = append(params, s.parameter(match[1], "path"))
	}
	inPath := len(params)
	for _, name := range rt.params {
		params = append(params, s.parameter(name, "query", "header"))
	}
	if params != nil {
		op["parameters"] = params
	}
	if rt.in != nil {
		op["requestBody"] = object{"content": s.content(rt.in)}
	}
	responses := object{cmp.Or(rt.status, "204"): object{"description": "Done."}}
	if rt.out != nil {
		responses = object{cmp.Or(rt.status, "200"): object{"description": "The result.", "content": s.content(rt.out)}}
	}
	for _, failure := range []struct {
		status, name string
		possible     bool
	}{
		{"400", "BadRequest", rt.in != nil || params != nil},
		{"401", "Unauthenticated", !rt.public},
		{"403", "Denied", !rt.public},
		{"404", "NotFound", inPath > 0},
		{"409", "Conflict", rt.method != "GET"},
		{"412", "Precondition", rt.conditional()},
		{"413", "TooLarge", rt.in != nil},
		{"503", "Unavailable", !rt.public},
		{"default", "Problem", true},
	} {
		if failure.possible {
			responses[failure.status] = ref("responses", failure.name)
		}
	}
	op["responses"] = responses
	if rt.public {
		op["security"] = []any{}
	}
	return op
}

// parameter refers to the description that openapi.in.yaml has under name, or else
// describes a plain string in the first of the places.
func (s *source) parameter(name string, places ...string) object {
	for _, key := range []string{name, places[0] + "." + name} {
		if p, ok := s.document.Components["parameters"][key].(object); ok && slices.Contains(places, p["in"].(string)) {
			return ref("parameters", key)
		}
	}
	return object{"name": name, "in": places[0], "required": places[0] == "path", "schema": object{"type": "string"}}
}

func (s *source) content(e ast.Expr) object {
	if name := media(e); name != "" {
		return object{name: object{"schema": object{}}}
	}
	return object{"application/json": object{"schema": s.schema(e)}}
}

// schema describes the JSON of a Go type.
func (s *source) schema(e ast.Expr) object {
	switch name := typeName(e); name {
	case "any", "json.RawMessage":
		return object{}
	case "string":
		return object{"type": "string"}
	case "bool":
		return object{"type": "boolean"}
	case "int", "int32", "int64":
		return object{"type": "integer"}
	case "uint32", "uint64":
		return object{"type": "integer", "minimum": 0}
	case "float64", "Duration":
		return object{"type": "number"}
	case "time.Time":
		return object{"type": "string", "format": "date-time"}
	case "[]byte":
		return object{"type": "string", "contentEncoding": "base64"}
	}
	switch e := e.(type) {
	case *ast.StarExpr:
		return s.schema(e.X)
	case *ast.ArrayType:
		return object{"type": "array", "items": s.schema(e.Elt)}
	case *ast.MapType:
		return object{"type": "object", "additionalProperties": s.schema(e.Value)}
	case *ast.IndexExpr: // wire.List
		return object{"type": "object", "required": []string{"items"}, "properties": object{"items": s.schema(&ast.ArrayType{Elt: e.Index})}}
	case *ast.StructType:
		return s.structSchema(e)
	}
	return ref("schemas", typeName(e))
}

func (s *source) structSchema(t *ast.StructType) object {
	properties := object{}
	names := jsonNames(t)
	var required []string
	var comment string
	for _, f := range t.Fields.List {
		if f.Names == nil {
			embedded := s.schema(cmp.Or(s.types[typeName(f.Type)].typ, f.Type))
			maps.Copy(properties, embedded["properties"].(object))
			more, _ := embedded["required"].([]string)
			required = append(required, more...)
			continue
		}
		// A comment also describes the following fields that it names.
		comment = cmp.Or(f.Doc.Text(), comment)
		if f.Doc == nil && !slices.Contains(word.FindAllString(comment, -1), f.Names[0].Name) {
			comment = ""
		}
		name, options, _ := strings.Cut(tag(f, "json"), ",")
		property := with(s.schema(f.Type), "description", s.prose(comment, names))
		if values := tag(f, "enum"); values != "" {
			property["enum"] = strings.Split(values, ",")
		}
		properties[name] = property
		if options == "" {
			required = append(required, name)
		}
	}
	if required == nil {
		return object{"type": "object", "properties": properties}
	}
	return object{"type": "object", "properties": properties, "required": required}
}

func tag(f *ast.Field, key string) string {
	if f.Tag == nil {
		return ""
	}
	return reflect.StructTag(strings.Trim(f.Tag.Value, "`")).Get(key)
}

// jsonNames maps the fields of a struct to their names in JSON.
func jsonNames(e ast.Expr) map[string]string {
	names := map[string]string{}
	if t, ok := e.(*ast.StructType); ok {
		for _, f := range t.Fields.List {
			if name, _, _ := strings.Cut(tag(f, "json"), ","); name != "" {
				names[f.Names[0].Name] = name
			}
		}
	}
	return names
}

var (
	word       = regexp.MustCompile(`\w+`)
	identifier = regexp.MustCompile(`\[[A-Z]\w+\]|\w+`)
)

// prose rewrites a Go comment for readers of JSON: fields get their JSON names, and the
// constants that it links to become their values.
func (s *source) prose(comment string, fields map[string]string) string {
	return identifier.ReplaceAllStringFunc(strings.Join(strings.Fields(comment), " "), func(w string) string {
		name := strings.Trim(w, "[]")
		_, isType := s.types[name]
		switch {
		case w == "nil":
			return "absent"
		case fields[w] != "":
			return "`" + fields[w] + "`"
		case name != w && s.constants[name] != "":
			return `"` + s.constants[name] + `"`
		case isType:
			return name
		}
		return w
	})
}
