package build

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/covey-dev/covey/cmd/covey/cli/manifest"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/sdk/node"
	"github.com/covey-dev/covey/plugins/sdk/python"
)

// SDKDir is where a project keeps its copy of the SDK. It is never packaged.
const SDKDir = ".covey/sdk"

// WriteSDK replaces dir with this binary's SDK for a language: a Go module, or a directory
// that contains the package "covey".
func WriteSDK(dir, language string) error {
	files := map[string]fs.FS{manifest.Go: plugins.GoSDK(), manifest.Python: python.Files(), manifest.NodeJS: node.Files()}[language]
	if files == nil {
		return inputf("there is no SDK for %q; choose go, python or nodejs", language)
	}
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	if language != manifest.Go {
		return os.CopyFS(dir, files)
	}
	return errors.Join(
		os.CopyFS(filepath.Join(dir, "plugins"), files),
		os.WriteFile(filepath.Join(dir, "go.mod"), []byte("module "+coveyModule+"\n\ngo 1.26.0\n"), 0o644),
		filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			if strings.HasSuffix(path, "_test.go") { // they import the rest of Covey
				return os.Remove(path)
			}
			return err
		}))
}
