package api

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v3"
)

// document is the part of openapi.yaml that the tests read.
type document struct {
	OpenAPI string                          `yaml:"openapi"`
	Paths   map[string]map[string]operation `yaml:"paths"`
	Parts   struct {
		Parameters map[string]parameter      `yaml:"parameters"`
		Responses  map[string]any            `yaml:"responses"`
		Schemas    map[string]map[string]any `yaml:"schemas"`
	} `yaml:"components"`
}

type operation struct {
	ID         string         `yaml:"operationId"`
	Summary    string         `yaml:"summary"`
	Security   []any          `yaml:"security"`
	Parameters []parameter    `yaml:"parameters"`
	Responses  map[string]any `yaml:"responses"`
}

type parameter struct {
	Ref  string `yaml:"$ref"`
	Name string `yaml:"name"`
	In   string `yaml:"in"`
}

func parseSpec(t *testing.T) document {
	t.Helper()
	var doc document
	if err := yaml.Unmarshal(spec, &doc); err != nil {
		t.Fatalf("parse openapi.yaml: %v", err)
	}
	return doc
}

func TestSpecDescribesTheRoutesAndNoOthers(t *testing.T) {
	t.Parallel()
	var served []string
	for _, rt := range routes(t) {
		path := strings.ReplaceAll(rt.Path, "...}", "}")
		switch {
		case rt.Path == "/":
		case rt.Method == "":
			for _, m := range []string{"delete", "get", "head", "options", "patch", "post", "put"} {
				served = append(served, path+" "+m)
			}
		default:
			served = append(served, path+" "+strings.ToLower(rt.Method))
		}
	}
	var described []string
	for path, operations := range parseSpec(t).Paths {
		for method := range operations {
			described = append(described, path+" "+method)
		}
	}
	slices.Sort(served)
	slices.Sort(described)
	if diff := cmp.Diff(served, described); diff != "" {
		t.Errorf("routes (-) and openapi.yaml (+) differ:\n%s", diff)
	}
}

func TestSpecNamesEachPathParameterAndTellsWhatIsOpen(t *testing.T) {
	t.Parallel()
	doc := parseSpec(t)
	ids := map[string]string{}
	for path, operations := range doc.Paths {
		for method, op := range operations {
			where := method + " " + path
			if other, ok := ids[op.ID]; ok || op.ID == "" {
				t.Errorf("%s: operationId %q is empty or also %s", where, op.ID, other)
			}
			ids[op.ID] = where
			if op.Summary == "" || len(op.Responses) == 0 {
				t.Errorf("%s has no summary or no responses", where)
			}
			if open := path == "/console" || path == "/livez" || path == "/readyz" || path == "/v1/ca" || strings.HasPrefix(path, "/app/"); open != (op.Security != nil && len(op.Security) == 0) {
				t.Errorf("%s: security is %v", where, op.Security)
			}
			var in []string
			for _, p := range op.Parameters {
				known, ok := doc.Parts.Parameters[strings.TrimPrefix(p.Ref, "#/components/parameters/")]
				if p.Ref == "" {
					known = p
				} else if !ok {
					t.Errorf("%s: %s does not exist", where, p.Ref)
				}
				if known.In == "path" {
					in = append(in, known.Name)
				}
			}
			var want []string
			for _, m := range regexp.MustCompile(`\{(\w+)\}`).FindAllStringSubmatch(path, -1) {
				want = append(want, m[1])
			}
			if diff := cmp.Diff(want, in); diff != "" {
				t.Errorf("%s: path parameters differ:\n%s", where, diff)
			}
		}
	}
}

func TestSpecReferencesExist(t *testing.T) {
	t.Parallel()
	doc := parseSpec(t)
	for _, m := range regexp.MustCompile(`#/components/(\w+)/([\w.-]+)`).FindAllStringSubmatch(string(spec), -1) {
		ok := false
		switch m[1] {
		case "schemas":
			_, ok = doc.Parts.Schemas[m[2]]
		case "responses":
			_, ok = doc.Parts.Responses[m[2]]
		case "parameters":
			_, ok = doc.Parts.Parameters[m[2]]
		}
		if !ok {
			t.Errorf("%s is referred to and does not exist", m[0])
		}
	}
	if !strings.HasPrefix(doc.OpenAPI, "3.1.") {
		t.Errorf("openapi is %q", doc.OpenAPI)
	}
}

func TestSpecIsServed(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	w := do(newServer(t, n), "GET", "/v1/openapi.yaml", n.reader, "")
	if w.Code != http.StatusOK || !strings.Contains(w.Body.String(), "\nopenapi: 3.1") {
		t.Error(fmt.Sprint(w.Code, w.Body.String()[:20]))
	}
}
