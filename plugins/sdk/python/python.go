// Package python embeds the Python SDK, an ordinary Python package in the covey
// directory.
package python

import (
	"embed"
	"io/fs"
)

//go:embed covey/*.py
var files embed.FS

// Files returns a file system containing the "covey" package.
func Files() fs.FS { return files }
