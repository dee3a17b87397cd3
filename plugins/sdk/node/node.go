// Package node embeds the Node.js SDK. The runtime provides it as the "covey" package,
// so functions need not install it. `covey function sdk nodejs` writes a copy for their tests.
package node

import (
	"embed"
	"io/fs"
)

//go:embed covey
var files embed.FS

// Files returns a file system containing the "covey" npm package.
func Files() fs.FS { return files }

//go:embed covey/hold.cjs
var hold string

// Hold returns the module that holds the steps of durable functions. It needs no other part of the SDK.
func Hold() string { return hold }
