//go:build !linux

package sparse

import (
	"errors"
	"os"
)

// Punch returns errors.ErrUnsupported on this platform.
func Punch(*os.File, int64, int64) error { return errors.ErrUnsupported }
