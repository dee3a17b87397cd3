package plugins

import (
	"embed"
	"io/fs"
)

//go:embed frame/*.go sdk/go/*.go sdk/go/wasmhttp/*.go grpcplugin/*.go grpcplugin/functionpb
var sdkSource embed.FS

// GoSDK returns the source of the packages that Go functions import, relative to this
// directory.
func GoSDK() fs.FS { return sdkSource }
