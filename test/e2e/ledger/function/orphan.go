package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"
)

// stageVariable marks the process as a stage of the double fork.
const stageVariable = "LEDGER_ORPHAN"

// orphanLife limits an orphan's lifetime, so that a failed test does not leak it.
const orphanLife = 2 * time.Minute

// leaveOrphan starts a classic double fork and waits for the first child to exit.
func leaveOrphan(marker string) error {
	if err := startStage("1", marker); err != nil {
		return fmt.Errorf("leave orphan: %w", err)
	}
	return nil
}

// orphan runs one stage of the double fork. The first starts the second and exits,
// orphaning it. The second lingers.
func orphan() {
	signal.Ignore(syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGPIPE)
	marker := os.Args[len(os.Args)-1]
	if os.Getenv(stageVariable) == "1" {
		if err := startStage("2", marker); err != nil {
			os.Exit(1)
		}
		return
	}
	for fd := range 64 { // includes the Go runtime's descriptors, so timers stop working
		_ = syscall.Close(fd)
	}
	nap := syscall.NsecToTimespec(int64(orphanLife))
	for errors.Is(syscall.Nanosleep(&nap, &nap), syscall.EINTR) {
	}
}

// startStage re-executes this program in a new session. It waits only for the first
// stage.
func startStage(stage, marker string) error {
	cmd := exec.Command("/proc/self/exe", marker)
	cmd.Env = append(os.Environ(), stageVariable+"="+stage)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if stage == "1" {
		return cmd.Run()
	}
	return cmd.Start()
}
