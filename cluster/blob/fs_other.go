//go:build !linux

package blob

import (
	"math"
	"os"
)

// freeBytes reports unlimited space on this platform. A full disk still causes ENOSPC.
func freeBytes(string) (int64, error) { return math.MaxInt64, nil }

func dropCache(*os.File) {}
