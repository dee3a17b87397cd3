//go:build !linux

package fsync

import "os"

// Data flushes a file's content and size.
func Data(f *os.File) error { return f.Sync() }
