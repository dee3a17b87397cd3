package client

import (
	"embed"
	"io/fs"
)

//go:embed *.go wire/*.go caller/*.go
var sourceCode embed.FS

// SourceCode returns this module's Go files, which the covey command copies into projects.
// A program that does not call it does not contain the files.
func SourceCode() fs.FS { return sourceCode }
