//go:build !linux

package raftlog

import (
	"errors"
	"os"
)

// FreeSpace reports unlimited space on this platform, which disables the watermark.
func FreeSpace(string) (int64, error) { return 1 << 60, nil }

// reserveBlocks is unsupported on this platform, so the caller writes zeros.
func reserveBlocks(*os.File, int64) error { return errors.ErrUnsupported }

// Preallocate does nothing on this platform.
func Preallocate(*os.File, int64) {}
