//go:build !linux

package lambda

import "syscall"

// diesWithParent lets the CLI build on platforms that cannot run instances.
func diesWithParent() *syscall.SysProcAttr { return nil }
