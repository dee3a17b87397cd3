package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

// migrating returns the command that deploys an app whose migration runs a script. calls configures the job's queue.
func (s shop) migrating(script, calls string) string {
	const app = "  migrate: {folder: ./f, runtime: exec, job: true, startTimeout: 1m, triggers: {calls: {async: true, %s}}}\nmigration: migrate"
	s.must(os.WriteFile(s.dir+"/f/run", []byte("#!/bin/sh\n"+script), 0o755))
	return s.deploy(fmt.Sprintf(app, calls))
}

// begin starts a command, and returns once it has printed a text. interrupt ends it as Ctrl-C does.
func (s shop) begin(line, text string) (interrupt func()) {
	stderr := new(syncBuffer)
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() { Run(ctx, s.env(io.Discard, stderr), strings.Fields(line)) })
	s.t.Cleanup(running.Wait)
	testenv.Poll(s.t, func() error {
		if !strings.Contains(stderr.String(), text) {
			return fmt.Errorf("covey %s has not printed %q:\n%s", line, text, stderr)
		}
		return nil
	})
	return func() {
		cancel()
		running.Wait()
	}
}

func TestFailedMigrationLeavesNoRetryAndNoDeadLetter(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	id := s.want(ExitFunction, s.migrating("exit 3", "attempts: 3"), `running migration \S+ as (\w+)`)[1]
	s.want(ExitOK, "invocation show -o json "+id, `"status": "failed",\s+"attempts": 1,`)
	if dead := s.want(ExitOK, "dlq list async/migrate", "(?s).*")[0]; strings.Contains(dead, id) {
		t.Errorf("a redrive would run it again:\n%s", dead)
	}
}

func TestInterruptedDeployWithdrawsAMigrationThatWaits(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.want(ExitOK, s.migrating("exit 0", "paused: true"), "")
	interrupt := s.begin(s.migrating("exit 3", "paused: true"), "running migration")
	interrupt()
	s.await("invocation list --jobs", "cancelled")
}

func TestDeployWaitsForTheMigrationOfAnInterruptedOne(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	interrupt := s.begin(s.migrating("exec sleep 800", "attempts: 3"), "running migration")
	id := s.await("invocation list --jobs --running -o json", `"id": "(\w+)"`)[1]
	interrupt()
	s.begin(s.migrating("exit 0", "attempts: 3"), "covey invocation cancel "+id)
	s.want(ExitOK, "invocation cancel "+id, "")
	s.await("trigger list", "calls")
}
