package repotest

import (
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// published gives each module that users import the other modules that it may link.
var published = map[string][]string{
	"plugins/frame":  nil,
	"plugins/sdk/go": {module + "/plugins/frame", module + "/node/client", "github.com/oklog/ulid/v2"}, // only package tasks links the last two
	"plugins/grpcplugin": { // go-plugin and gRPC, with theirs
		"github.com/fatih/color", "github.com/golang/protobuf", "github.com/hashicorp/go-hclog", "github.com/hashicorp/go-plugin",
		"github.com/hashicorp/yamux", "github.com/mattn/go-colorable", "github.com/mattn/go-isatty", "github.com/oklog/run", "golang.org/x/net",
		"golang.org/x/sys", "golang.org/x/text", "google.golang.org/genproto/googleapis/rpc", "google.golang.org/grpc", "google.golang.org/protobuf",
	},
	"node/client": {"github.com/oklog/ulid/v2"},
}

// testLibraries are what their tests may add. Tests count, because a user's `go mod tidy` follows their imports.
var testLibraries = []string{"github.com/google/go-cmp", "go.uber.org/goleak"}

// In the workspace, these modules compile with any import.
func TestPublishedModulesLackTheDaemonsDependencies(t *testing.T) {
	t.Parallel()
	for dir, links := range published {
		for flag, allowed := range map[string][]string{"-test=false": links, "-test": slices.Concat(links, testLibraries)} {
			const format = "{{with .Module}}{{.Path}}{{end}}"
			cmd := exec.CommandContext(t.Context(), "go", "list", "-deps", flag, "-f", format, "./...")
			var stderr strings.Builder
			cmd.Dir, cmd.Stderr = "../../"+dir, &stderr
			out, err := cmd.Output()
			if err != nil {
				t.Errorf("%s is a module of its own, and may import only %v: %v\n%s", dir, allowed, err, &stderr)
			}
			for used := range strings.FieldsSeq(string(out)) {
				if used != module+"/"+dir && !slices.Contains(allowed, used) {
					t.Errorf("%s needs %s, but may import only %v", dir, used, allowed)
				}
			}
		}
	}
}

func TestTheChecksReachEveryModule(t *testing.T) {
	t.Parallel()
	packages := ownImports(t)
	for dir := range published {
		if packages[dir] == nil {
			t.Errorf("%s/... misses %s; add it to go.work", module, dir)
		}
	}
}

// Go refuses `go install …@VERSION` for a module with such lines.
func TestModulesReplaceNothing(t *testing.T) {
	t.Parallel()
	for _, dir := range append(slices.Collect(maps.Keys(published)), ".") {
		text, err := os.ReadFile("../../" + dir + "/go.mod")
		if err != nil {
			t.Fatal(err)
		}
		if regexp.MustCompile(`(?m)^(replace|exclude)\b`).Match(text) {
			t.Errorf("%s/go.mod replaces or excludes a module; do that in go.work", dir)
		}
	}
}
