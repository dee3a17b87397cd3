package covey

import "syscall"

// peakMemory returns the peak RSS in bytes. Linux reports kilobytes.
func peakMemory(u *syscall.Rusage) uint64 { return uint64(u.Maxrss) << 10 }
