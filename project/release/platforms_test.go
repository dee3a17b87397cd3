package release

import (
	"reflect"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
)

func TestRedeployKeepsThePlatformOfMachinesThatHaveGone(t *testing.T) {
	t.Parallel()
	platform := func(arch, python string) wire.Platform {
		return wire.Platform{OS: "linux", Arch: arch, Versions: map[string]string{"python": python}}
	}
	servers := platform("amd64", "3.11")
	for _, c := range []struct {
		name     string
		artifact wire.Artifact
		want     []wire.Platform
	}{
		{"portable", wire.Artifact{}, nil},
		{"a program", wire.Artifact{Arch: "arm64"}, []wire.Platform{platform("arm64", "3.11")}},
		{"native packages", wire.Artifact{Arch: "arm64", Interpreter: "python3.13"}, []wire.Platform{platform("arm64", "3.13")}},
		{"a pinned interpreter", wire.Artifact{Interpreter: "python3.12"}, []wire.Platform{platform("amd64", "3.12")}},
	} {
		if got := builtFor([]wire.Artifact{c.artifact}, servers); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
