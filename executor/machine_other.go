//go:build !linux

package executor

// machineMemory returns a conservative default. Only Linux nodes run functions.
func machineMemory() int64 { return fallbackMemory }
