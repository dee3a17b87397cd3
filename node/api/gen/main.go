// Command gen writes openapi.yaml and the client's plain methods from the routes below
// node/api and the types in node/client/wire. Run it from the repository's root.
//
// It reads source files and imports none of them, so it also works while its own
// output is stale and does not compile. See rest.Route for what a route declares.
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
	} {
		if files[path], err = write(); err != nil {
			return nil, fmt.Errorf("generate %s: %w", path, err)
		}
	}
	return files, nil
}
