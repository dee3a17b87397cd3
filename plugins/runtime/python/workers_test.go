package python_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/test/testenv"
)

// workerReport is the response of testdata/behaviour/forked.py.
type workerReport struct {
	Own      []string // values that no other worker may have
	LoadedBy int
}

// meet makes a call that waits until folder has a file for each of the given number of calls.
func (f *function) meet(id, folder string, calls int, then string, deadline time.Time) (report workerReport, _ error) {
	call := &plugins.Call{Body: fmt.Appendf(nil, `{"folder":%q,"calls":%d,"then":%q}`, folder, calls, then), Deadline: deadline}
	call.RequestID, call.ContentType = id, "application/json"
	reply, err := f.conn.Invoke(f.t.Context(), call)
	if err != nil {
		return report, err
	}
	defer reply.Release()
	return report, json.Unmarshal(reply.Body, &report)
}

func shared(s *plugins.Setup) { s.Concurrency = 8 }

func TestIntegrationWorkersShareNothingThatTheyMustNot(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const calls = 4
	for _, module := range []string{"forked", "connected", "threaded", "scratch", "parent"} {
		t.Run(module, func(t *testing.T) {
			t.Parallel()
			f, folder := load(t, module+".handler", nil, shared), t.TempDir()
			var reports [calls]workerReport
			var wg sync.WaitGroup
			for i := range calls {
				wg.Go(func() {
					var err error
					if reports[i], err = f.meet(fmt.Sprint("call-", i), folder, calls, "", time.Now().Add(waitTimeout)); err != nil {
						t.Error(err)
					}
				})
			}
			wg.Wait()
			values, loaders := map[string]bool{}, map[int]bool{}
			for _, r := range reports {
				loaders[r.LoadedBy] = true
				for _, v := range r.Own {
					values[v] = true
				}
			}
			if len(values) != calls*len(reports[0].Own) || len(loaders) != calls {
				t.Errorf("the workers report %+v", reports)
			}
			f.drain()
			code, out := f.ended()
			if code != 0 {
				t.Errorf("exit status %d, output %q", code, out)
			}
			for i := range calls {
				if want := fmt.Sprintln("flushed", fmt.Sprint("call-", i)); !strings.Contains(out, want) {
					t.Errorf("%q lacks %q", out, want)
				}
				for _, line := range []string{"line", "child"} {
					if want := fmt.Sprintf("\x1ecall-%d\x1f%s of call-%[1]d\n", i, line); !strings.Contains(out, want) {
						t.Errorf("%q lacks %q", out, want)
					}
				}
			}
		})
	}
}

func TestIntegrationDeadWorkerFailsOnlyItsCall(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, module := range []string{"forked", "connected"} {
		f, folder := load(t, module+".handler", nil, shared), t.TempDir()
		var wg sync.WaitGroup
		wg.Go(func() {
			if _, err := f.meet("neighbour", folder, 4, "", time.Now().Add(waitTimeout)); err != nil {
				t.Errorf("the neighbour got %v", err)
			}
		})
		testenv.Poll(t, func() error {
			_, err := os.Stat(filepath.Join(folder, "neighbour"))
			return err
		})
		_, err := f.meet("crash", folder, 0, "crash", time.Time{})
		if exit, ok := errors.AsType[*plugins.WorkerExitError](err); !ok || exit.Signal != syscall.SIGABRT {
			t.Errorf("the call that crashed got %v", err)
		}
		// This worker runs the module's exit handlers, which must not remove the neighbour's file.
		if _, err := f.meet("exit", folder, 0, "exit", time.Time{}); !errors.As(err, new(*plugins.WorkerExitError)) {
			t.Errorf("the call that exited got %v", err)
		}
		if _, err := f.meet("hang", folder, 0, "hang", time.Now().Add(300*time.Millisecond)); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the call that hung got %v", err)
		}
		if _, err := f.meet("next", folder, 0, "", time.Time{}); err != nil {
			t.Errorf("the next call got %v", err)
		}
		wg.Wait()
	}
}

func TestIntegrationWorkersFitTheMemory(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	f, folder := load(t, "heavy.handler", nil, func(s *plugins.Setup) { s.Concurrency, s.Memory = 8, 128<<20 }), t.TempDir()
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			if _, err := f.meet(fmt.Sprint("call-", i), folder, 2, "", time.Now().Add(waitTimeout)); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	f.drain()
	if _, out := f.ended(); f.conn.MaxWorkers() != 2 || strings.Count(out, "flushed") != 2 {
		t.Errorf("%d workers are allowed, want 2; the output is %q", f.conn.MaxWorkers(), out)
	}
}

func TestIntegrationTaskDoesNotImposeItsCreatorsDeadline(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	hasDeadline := func(_ context.Context, call *plugins.HostCall) (*plugins.HostReply, error) {
		return &plugins.HostReply{Body: fmt.Append(nil, call.Remaining > 0)}, nil
	}
	f := load(t, "batcher.handler", hasDeadline, shared)
	want(t, f.must("{}"), "task false, handler true")

	f = load(t, "batcher.handler", hasDeadline, nil)
	want(t, f.must("{}"), "task true, handler true")
	want(t, f.must("{}"), "task false, handler true")
}
