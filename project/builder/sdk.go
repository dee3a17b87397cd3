package builder

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/internal/language"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/grpcplugin"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/node"
	"github.com/covey-dev/covey/plugins/sdk/python"
	"github.com/covey-dev/covey/project"
)

// SDKDir is where a project keeps its copy of the SDK. It is never packaged.
const SDKDir = ".covey/sdk"

// sdkModule is the go.mod of a copy. Only gRPC plugins and the client use its requirements; without them, Go would
// choose go-plugin's older gRPC, which cannot compile our stubs. A test compares them with our own.
const sdkModule = "module " + coveyModule + `

go 1.26.0

require (
	github.com/fatih/color v1.19.0
	github.com/golang/protobuf v1.5.4
	github.com/hashicorp/go-hclog v1.6.3
	github.com/hashicorp/go-plugin v1.8.0
	github.com/hashicorp/yamux v0.1.2
	github.com/mattn/go-colorable v0.1.15
	github.com/mattn/go-isatty v0.0.22
	github.com/oklog/run v1.1.0
	github.com/oklog/ulid/v2 v2.1.2
	golang.org/x/net v0.64.0
	golang.org/x/sys v0.50.0
	golang.org/x/text v0.44.0
	google.golang.org/genproto/googleapis/rpc v0.0.0-20260928230214-8a89bd6388cc
	google.golang.org/grpc v1.85.0
	google.golang.org/protobuf v1.36.12
)
`

// WriteSDK replaces dir with this binary's SDK for a language: a Go module, or a directory
// that contains the package "covey". It also renews the SDKs of other languages that dir has.
func WriteSDK(dir, lang string) error {
	if sdkParts(lang) == nil {
		return project.Inputf("there is no SDK for %q; choose go, python or nodejs", lang)
	}
	var languages []string
	for other, marker := range map[string]string{language.Go: "go.mod", language.Python: "covey/__init__.py", language.NodeJS: "covey/package.json"} {
		if _, err := os.Stat(filepath.Join(dir, marker)); err == nil || other == lang {
			languages = append(languages, other)
		}
	}
	if err := filetree.Remove(dir); err != nil {
		return err
	}
	for _, lang := range languages {
		if err := addSDK(dir, lang); err != nil {
			return err
		}
	}
	return nil
}

// addSDK copies one language's SDK into dir. No two SDKs have a file in common.
func addSDK(dir, lang string) error {
	for _, part := range sdkParts(lang) {
		if err := os.CopyFS(filepath.Join(dir, part.dir), part.files); err != nil {
			return err
		}
	}
	if lang != language.Go {
		return nil
	}
	if err := os.WriteFile(filepath.Join(dir, "go.mod"), []byte(sdkModule), 0o644); err != nil {
		return err
	}
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(path, "_test.go") { // they import modules that the copy does not require
			return os.Remove(path)
		}
		return err
	})
}

// sdkPart is a tree of files and its place in a copy of the SDK.
type sdkPart struct {
	dir   string
	files fs.FS
}

// sdkParts returns the files of a language's SDK, or nil if it has none. Go's come from four
// modules. The copy joins them, so that a project needs one replace line.
func sdkParts(lang string) []sdkPart {
	switch lang {
	case language.Go:
		return []sdkPart{
			{"plugins/grpcplugin", grpcplugin.SourceCode()},
			{"node/client", client.SourceCode()},
			{"plugins/frame", frame.SourceCode()},
			{"plugins/sdk/go", covey.SourceCode()},
		}
	case language.Python:
		return []sdkPart{{".", python.Files()}}
	case language.NodeJS:
		return []sdkPart{{".", node.Files()}}
	}
	return nil
}

// linksSDK reports whether a file is a Go program that links the SDK, as a copy or as its own module.
func linksSDK(path string) bool {
	return linksModule(path, coveyModule) || linksModule(path, goSDKModule)
}
