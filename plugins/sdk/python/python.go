// Package python embeds the Python SDK, an ordinary Python package in the covey
// directory.
package python

import (
	"embed"
	"io/fs"
)

//go:embed covey/*.py covey/*.pyi covey/py.typed
var files embed.FS

// Files returns a file system containing the "covey" package.
func Files() fs.FS { return files }

//go:embed covey/_hold.py
var hold string

// Hold returns the module that holds the steps of durable functions. It needs no other part of the SDK.
func Hold() string { return hold }
