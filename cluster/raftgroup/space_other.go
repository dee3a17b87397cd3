//go:build !linux

package raftgroup

import (
	"errors"
	"math"
	"os"
)

// freeSpace is not known here, so no watermark is ever crossed.
func freeSpace(string) (int64, error) { return math.MaxInt64, nil }

// reserveBlocks makes the caller write the file.
func reserveBlocks(*os.File, int64) error { return errors.ErrUnsupported }
