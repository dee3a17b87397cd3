package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestFilesAreCurrent(t *testing.T) {
	t.Parallel()
	files, err := generate("../../..")
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range files {
		if got, err := os.ReadFile("../../../" + path); err != nil || string(got) != string(want) {
			t.Errorf("%s is missing or out of date; run make generate", path)
		}
	}
}

const widgetTypes = `package wire

// Widget is a part of a machine.
type Widget struct {
	// SizeBytes and Parts are nil in lists.
	SizeBytes *uint64 'json:"size_bytes,omitempty"'
	Parts []Part 'json:"parts"'
	Color string 'json:"color" enum:"red,blue"'
}

// Part is a part of a [Widget].
type Part struct{ Made time.Time 'json:"made"' }

`

const widgets = `package management

func (s Widgets) Routes() []rest.Route {
	const all = "/v1/apps/{app}/widgets"
	return []rest.Route{
		// Widgets lists widgets. It is slow.
		{Method: "GET", Path: all, Out: wire.List[wire.Widget]{}, Params: "color"},
		// PutWidget stores a widget.
		{Method: "PUT", Path: all + "/{widget}", In: wire.Widget{}, Params: "If-Match", Once: true},
	}
}
`

func TestARouteYieldsItsMethodAndItsSchemas(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	for path, text := range map[string]string{
		"node/api/openapi.in.yaml":       "{paths: {}, components: {}}",
		"node/api/management/widgets.go": widgets,
		"node/client/wire/widget.go":     strings.ReplaceAll(widgetTypes, "'", "`"),
	} {
		path = filepath.Join(root, path)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	files, err := generate(root)
	if err != nil {
		t.Fatal(err)
	}
	for path, wants := range map[string][]string{
		"node/client/routes_gen.go": {
			"Widgets(ctx context.Context, app string) ([]wire.Widget, error)",
			"PutWidget(ctx context.Context, app, widget string, in wire.Widget, revision uint64) error",
			`"/widgets/"+url.PathEscape(widget), in, nil, false, ifMatch(revision)...)`,
		},
		"node/api/openapi.yaml": {
			"summary: Lists widgets (experimental)\n", "description: It is slow.", "{in: query, name: color,", "required: [parts, color]",
			"`size_bytes` and `parts` are absent in lists.", "enum: [red, blue]", "Part is a part of a Widget.",
		},
	} {
		for _, want := range wants {
			if !strings.Contains(string(files[path]), want) {
				t.Errorf("%s lacks %q:\n%s", path, want, files[path])
			}
		}
	}
}
