package grpcplugin

import (
	"os/exec"
	"strings"
	"testing"
)

// Package executor tests plugins as running processes.

func TestExampleLinksNothingElseOfCovey(t *testing.T) {
	t.Parallel()
	const module = "github.com/covey-dev/covey/"
	const example = module + "plugins/examples/grpc-plugin"
	out, err := exec.CommandContext(t.Context(), "go", "list", "-C", "../..", "-deps", example).Output()
	if err != nil || !strings.Contains(string(out), "github.com/hashicorp/go-plugin\n") {
		t.Fatalf("go list does not show go-plugin: %v\n%s", err, out)
	}
	for dep := range strings.FieldsSeq(string(out)) {
		if strings.HasPrefix(dep, module) && dep != example && !strings.HasPrefix(dep, module+"plugins/grpcplugin") {
			t.Errorf("the example links %s", dep)
		}
	}
}

func TestPlatformCallOutsideAnInvocationFails(t *testing.T) {
	t.Parallel()
	if _, err := Get(t.Context(), "table/a/b"); err == nil {
		t.Error("Get succeeded without a node")
	}
}
