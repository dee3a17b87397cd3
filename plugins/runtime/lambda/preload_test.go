package lambda_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
	"github.com/covey-dev/covey/test/testenv"
)

func preloaded(s *runtimesdk.Setup) *runtimesdk.Setup {
	s.Concurrency, s.Preload = 8, true
	return s
}

const forkedSource = `
import logging, os, random, signal, sys, time
from snapshot_restore_py import register_after_restore, register_before_snapshot

LOADED_BY = os.getpid()
hooks = []
register_before_snapshot(hooks.append, "before")
register_after_restore(hooks.append, "after")

def handler(event, context):
    if event.get("then") == "segfault":
        os.kill(os.getpid(), signal.SIGSEGV)
    if event.get("then") == "exit":
        os._exit(3)
    if event.get("then") == "hang":
        time.sleep(3600)
    if "folder" in event:
        open(os.path.join(event["folder"], context.aws_request_id), "w").close()
        while len(os.listdir(event["folder"])) < event["calls"]:
            time.sleep(0.005)
    print("out of", context.aws_request_id)
    print("err of", context.aws_request_id, file=sys.stderr)
    logging.warning("two\nlines", extra={"egg": 1})
    print("unfinished", end="")
    return {"LoadedBy": LOADED_BY, "Random": random.random(), "Start": [os.environ["AWS_LAMBDA_INITIALIZATION_TYPE"], *hooks]}
`

type forkedReport struct {
	LoadedBy int
	Random   float64
	Start    []string
}

func (b *prewarmed) forked(id, event string, deadline time.Time) (report forkedReport, _ error) {
	call := newCall(id, []byte(event))
	call.Deadline = deadline
	out, err := b.try(call)
	if err != nil {
		return report, err
	}
	return report, json.Unmarshal(out, &report)
}

func TestIntegrationPreloadRunsConcurrentCallsInForks(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	b := startWith(t, preloaded(pythonSetup(t, forkedSource)))
	var reports [4]forkedReport
	event := fmt.Sprintf(`{"folder": %q, "calls": %d}`, t.TempDir(), len(reports))
	var wg sync.WaitGroup
	for i := range reports {
		wg.Go(func() {
			var err error
			if reports[i], err = b.forked(fmt.Sprint("call-", i), event, time.Time{}); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	seen := map[float64]bool{}
	for i, r := range reports {
		if r.LoadedBy != b.cmd.Process.Pid || seen[r.Random] || !slices.Equal(r.Start, []string{"snap-start", "before", "after"}) {
			t.Errorf("call %d reports %+v", i, r)
		}
		seen[r.Random] = true
		id := fmt.Sprint("call-", i)
		want := []string{"out of " + id, "err of " + id, "two\nlines", "unfinished"}
		lines := b.lines(id)
		if !slices.EqualFunc(lines, want, func(l plugins.LogLine, start string) bool { return strings.HasPrefix(l.Message, start) }) {
			t.Fatalf("%s has the lines %+v", id, lines)
		}
		if l := lines[2]; l.Level != "warn" || string(l.Fields) != `{"egg":1,"logger":"root"}` {
			t.Errorf("the record has the level %q and the fields %s", l.Level, l.Fields)
		}
	}
}

func TestIntegrationPreloadLosesOnlyOneWorker(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	b := startWith(t, preloaded(pythonSetup(t, forkedSource)))
	folder := t.TempDir()
	meet := fmt.Sprintf(`{"folder": %q, "calls": 2}`, folder)
	var wg sync.WaitGroup
	wg.Go(func() {
		if _, err := b.forked("neighbour", meet, time.Time{}); err != nil {
			t.Errorf("the neighbour got %v", err)
		}
	})
	testenv.Poll(t, func() error {
		_, err := os.Stat(filepath.Join(folder, "neighbour"))
		return err
	})
	for then, want := range map[string]plugins.WorkerExitError{"segfault": {Signal: syscall.SIGSEGV}, "exit": {Code: 3}} {
		_, err := b.forked(then, fmt.Sprintf(`{"then": %q}`, then), time.Time{})
		if exit, ok := errors.AsType[*plugins.WorkerExitError](err); !ok || *exit != want {
			t.Errorf("%s: got %v", then, err)
		}
	}
	if _, err := b.forked("hang", `{"then": "hang"}`, time.Now().Add(300*time.Millisecond)); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("the call that hung got %v", err)
	}
	if r, err := b.forked("next", meet, time.Time{}); err != nil || r.LoadedBy != b.cmd.Process.Pid {
		t.Errorf("the next call got %+v, %v", r, err)
	}
	wg.Wait()
}

// With preload, Python does the relay's part of a call. This test keeps the two in step.
func TestIntegrationPreloadAnswersAsTheRelayDoes(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const source = `
import decimal, os, snapshot_restore_py, sys
def handler(event, context):
    if event == "raise":
        raise KeyError("nest")
    if event == "set":
        return {1}
    if event == "bytes":
        return b"raw"
    fields = {name: repr(value) for name, value in vars(context).items() if name not in ("_deadline_ms", "log_stream_name")}
    return [event, fields, decimal.Decimal(2), os.environ["_X_AMZN_TRACE_ID"], 0 < context.get_remaining_time_in_millis() <= 60000, os.getcwd(), sys.argv]
`
	plain := pythonSetup(t, source)
	relay, forks := startWith(t, plain), startWith(t, preloaded(new(*plain)))
	for _, c := range []struct {
		payload, value string
		attribute      asserted.Name
	}{
		{payload: ``},
		{payload: `{"ü": [1]}`},
		{payload: `no JSON`},
		{payload: `"raise"`},
		{payload: `"set"`},
		{payload: `"bytes"`},
		{attribute: asserted.FencingToken, value: "17"},
		{attribute: asserted.ClientContext, value: `{"custom": {"fencing-token": "9", "\u0046encing-token": "9", "ü": "fencing-token"}, "client": {"app_title": "a"}}`},
		{attribute: asserted.ClientContext, value: `{"custom"`},
	} {
		answer := func(b *prewarmed) string {
			call := newCall("a", []byte(c.payload))
			call.Trace = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
			if c.attribute != "" {
				call.Assert(c.attribute, c.value)
			}
			reply, err := b.conn.Invoke(t.Context(), call)
			if failed, ok := errors.AsType[*plugins.FunctionError](err); ok {
				return fmt.Sprintf("%#v", failed)
			} else if err != nil {
				t.Fatal(err)
			}
			defer reply.Release()
			return reply.ContentType + " " + string(reply.Body)
		}
		if got, want := answer(forks), answer(relay); got != want {
			t.Errorf("%+v:\n got %s\nwant %s", c, got, want)
		}
	}
}

func TestIntegrationPreloadKeepsLongLinesWhole(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const calls, lines, length = 16, 20, 10_000
	b := startWith(t, preloaded(pythonSetup(t, fmt.Sprintf("def handler(event, context): print(('x' * %d + '\\n') * %d, end='')", length, lines))))
	var wg sync.WaitGroup
	for i := range calls {
		wg.Go(func() {
			if _, err := b.try(newCall(fmt.Sprint("call-", i), nil)); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if n := strings.Count(b.output.String(), strings.Repeat("x", length)+"\n"); n != calls*lines {
		t.Errorf("%d lines are whole, want %d", n, calls*lines)
	}
}

func TestIntegrationPreloadHidesNoModuleOfThePackage(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Program(t, "python3")
	code := write(t, map[string]string{
		"app.py": "import contextvars, covey\ndef handler(event, context): return covey.OWN + contextvars.OWN", "covey.py": "OWN = 1", "contextvars.py": "OWN = 2",
		"wrapper": "#!/bin/sh\nexec \"$@\"",
	})
	setup := preloaded(setupOf(code, "app.handler", "AWS_LAMBDA_EXEC_WRAPPER="+code+"/wrapper"))
	setup.Cache = prepare(t, setup)
	if got := startWith(t, setup).invoke(t, "a", nil); string(got) != "3" {
		t.Errorf("got %s", got)
	}
}

func TestIntegrationPreloadReportsAFailedImport(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	_, err := startWith(t, preloaded(pythonSetup(t, "import nest"))).try(newCall("a", nil))
	if failed, ok := errors.AsType[*plugins.InitError](err); !ok || failed.Type != "Runtime.ImportModuleError" {
		t.Errorf("got %v", err)
	}
}

func TestPreloadIsRefusedForOtherLanguages(t *testing.T) {
	t.Parallel()
	code := write(t, map[string]string{"bootstrap": "#!/bin/sh\n"})
	_, err := startWith(t, preloaded(setupOf(code, ""))).try(newCall("a", nil))
	if failed, ok := errors.AsType[*plugins.InitError](err); !ok || !strings.Contains(failed.Message, "remove preload") {
		t.Errorf("got %v", err)
	}
}
