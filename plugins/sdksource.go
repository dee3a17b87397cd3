package plugins

import (
	"embed"
	"io/fs"
)

//go:embed grpcplugin/*.go grpcplugin/functionpb
var grpcSource embed.FS

// GRPCSourceCode returns the source of the packages that gRPC plugins import, relative to this
// directory.
func GRPCSourceCode() fs.FS { return grpcSource }
