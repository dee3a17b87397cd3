//go:build !linux

package raftlog

import (
	"errors"
	"math"
	"os"
)

// freeSpace reports unlimited space on this platform, which disables the watermark.
func freeSpace(string) (int64, error) { return math.MaxInt64, nil }

// reserveBlocks is unsupported on this platform, so the caller writes zeros.
func reserveBlocks(*os.File, int64) error { return errors.ErrUnsupported }
