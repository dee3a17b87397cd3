package covey

import (
	"embed"
	"io/fs"
)

//go:embed *.go coveytest/*.go wasmhttp/*.go runtimesdk/*.go tasks/*.go internal/*/*.go
var sourceCode embed.FS

// SourceCode returns this module's Go files, which the covey command copies into projects.
// Functions have no use for it, and a program that does not call it does not contain the files.
func SourceCode() fs.FS { return sourceCode }
