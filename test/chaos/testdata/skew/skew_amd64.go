// Package skew lets the chaos test move a daemon's wall clock. Time namespaces leave that clock
// alone and libfaketime misses Go programs, so it wraps the runtime's call into the vDSO. That
// also reaches libraries, and code that bypasses package internal/clock.
package skew

import (
	"os"
	"syscall"
	"unsafe"
)

var (
	// offset points into the file that CHAOS_CLOCK names, which holds a number of seconds.
	offset *int64
	// original is the vDSO's clock_gettime.
	original uintptr
)

// install makes the runtime call the wrapper.
func install()

func init() {
	f, err := os.Open(os.Getenv("CHAOS_CLOCK"))
	if err != nil {
		return
	}
	defer f.Close()
	if page, err := syscall.Mmap(int(f.Fd()), 0, 8, syscall.PROT_READ, syscall.MAP_SHARED); err == nil {
		offset = (*int64)(unsafe.Pointer(&page[0]))
		install()
	}
}
