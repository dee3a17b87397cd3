//go:build !linux

package inspect

// machineTicks is not implemented on this platform.
func machineTicks() (busy, total uint64) { return 0, 0 }
