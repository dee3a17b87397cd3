// Command gen writes openapi.yaml and the client's plain methods from the routes below
// node/api and the types in node/client/wire, and the SDKs' tables of a call's options and
// limits. Run it from the repository's root.
//
// It reads the routes as source files and imports none of its own output, so it also works
// while that is stale and does not compile. See rest.Route for what a route declares.
package main

import (
	"fmt"
	"os"
)

func main() {
	files, err := generate(".")
	for path, content := range files {
		if err == nil {
			err = os.WriteFile(path, content, 0o644)
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "gen:", err)
		os.Exit(1)
	}
}

// generate returns the generated files by their paths below root.
func generate(root string) (map[string][]byte, error) {
	src, err := readSource(root)
	if err != nil {
		return nil, err
	}
	files := map[string][]byte{}
	for path, write := range map[string]func() ([]byte, error){
		"node/api/openapi.yaml":     src.openAPI,
		"node/client/routes_gen.go": src.client,

		"plugins/sdk/python/covey/_options_gen.py":     pythonOptions,
		"plugins/sdk/node/covey/options_gen.js":        nodeOptions,
		"plugins/sdk/go/internal/calls/options_gen.go": goOptions,
	} {
		if files[path], err = write(); err != nil {
			return nil, fmt.Errorf("generate %s: %w", path, err)
		}
	}
	return files, nil
}
