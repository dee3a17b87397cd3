package lambda

import "syscall"

// diesWithParent returns the attributes of a process that ends with the thread that started it.
func diesWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
