//go:build unix && !linux

package covey

import "syscall"

// peakMemory returns the peak RSS in bytes.
func peakMemory(u *syscall.Rusage) uint64 { return uint64(u.Maxrss) }
