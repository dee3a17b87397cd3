package grpcplugin

import (
	"embed"
	"io/fs"
)

//go:embed *.go functionpb
var sourceCode embed.FS

// SourceCode returns this module's source files, which the covey command copies into projects.
// Plugins have no use for it, and a program that does not call it does not contain the files.
func SourceCode() fs.FS { return sourceCode }
