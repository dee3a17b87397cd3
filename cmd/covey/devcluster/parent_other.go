//go:build !linux

package devcluster

import "os/exec"

// tieToParent does nothing, because nodes run only on Linux.
func tieToParent(*exec.Cmd) (untie func()) { return func() {} }
