package python_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/test/testenv"
)

func preloaded(s *plugins.Setup) { s.Concurrency, s.Preload = 8, true }

// loadSource starts a function with preload whose main.py is source.
func loadSource(t *testing.T, source string, host plugins.HostHandler) *function {
	t.Helper()
	code := t.TempDir()
	if err := os.WriteFile(filepath.Join(code, "main.py"), []byte(source), 0o644); err != nil {
		t.Fatal(err)
	}
	return load(t, "", host, func(s *plugins.Setup) {
		preloaded(s)
		s.Code = code
	})
}

// meetAll makes calls that all run at once, and so in different workers.
func (f *function) meetAll(calls int) []workerReport {
	folder, reports := f.t.TempDir(), make([]workerReport, calls)
	var wg sync.WaitGroup
	for i := range calls {
		wg.Go(func() {
			var err error
			if reports[i], err = f.meet(fmt.Sprint("call-", i), folder, calls, "", time.Now().Add(waitTimeout)); err != nil {
				f.t.Error(err)
			}
		})
	}
	wg.Wait()
	return reports
}

// wantDistinct fails the test if two workers report the same value of their own.
func wantDistinct(t *testing.T, reports []workerReport) {
	t.Helper()
	values := map[string]bool{}
	for _, r := range reports {
		for _, v := range r.Own {
			values[v] = true
		}
	}
	if len(values) == 0 || len(values) != len(reports)*len(reports[0].Own) {
		t.Errorf("the workers report %+v", reports)
	}
}

func TestIntegrationPreloadImportsOnceForAllWorkers(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const calls = 4
	f := load(t, "preloaded.handler", nil, preloaded)
	reports := f.meetAll(calls)
	wantDistinct(t, reports)
	f.drain()
	code, out := f.ended()
	if code != 0 || !strings.HasPrefix(out, "imported\nsecond before\nfirst before\n") {
		t.Errorf("exit status %d, output %q", code, out)
	}
	for line, times := range map[string]int{"imported": 1, "first before": 1, "flushed": 1, "first after": calls, "worker exits": calls} {
		if n := strings.Count(out, line+"\n"); n != times {
			t.Errorf("%q is %d times in %q, want %d", line, n, out, times)
		}
	}
	for i, r := range reports {
		if r.LoadedBy != f.cmd.Process.Pid {
			t.Errorf("process %d has imported the module, want %d", r.LoadedBy, f.cmd.Process.Pid)
		}
		if want := fmt.Sprintf("\x1ecall-%d\x1fline of call-%[1]d\n", i); !strings.Contains(out, want) {
			t.Errorf("%q lacks %q", out, want)
		}
	}
}

func TestIntegrationPreloadForksAgainAfterAWorkerDies(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	f, folder := load(t, "preloaded.handler", nil, preloaded), t.TempDir()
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
	// This worker must not run the module's exit handlers, which remove the file that all calls need.
	if _, err := f.meet("exit", folder, 0, "exit", time.Time{}); !errors.As(err, new(*plugins.WorkerExitError)) {
		t.Errorf("the call that exited got %v", err)
	}
	if _, err := f.meet("hang", folder, 0, "hang", time.Now().Add(300*time.Millisecond)); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("the call that hung got %v", err)
	}
	if r, err := f.meet("next", folder, 0, "", time.Time{}); err != nil || r.LoadedBy != f.cmd.Process.Pid {
		t.Errorf("the next call got %+v, %v", r, err)
	}
	wg.Wait()
}

func TestIntegrationPreloadCountsTheModuleOnce(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	f := load(t, "heavy.handler", nil, func(s *plugins.Setup) { s.Concurrency, s.Preload, s.Memory = 64, true, 128<<20 })
	if _, err := f.conn.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	if n := f.conn.MaxWorkers(); n <= 2 || n > 16 {
		t.Errorf("%d workers are allowed; without preload there are 2, and 64 would not fit", n)
	}
}

func TestIntegrationPreloadReportsAFailedStart(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const hook = "import snapshot_restore_py as s\ndef handler(event, context): pass\ns.%s(lambda: {}['nest'])"
	for source, wantType := range map[string]string{
		"import nest": "ModuleNotFoundError",
		"async def handler(event, context): pass":     "BadHandler",
		fmt.Sprintf(hook, "register_before_snapshot"): "Runtime.BeforeSnapshotError",
		fmt.Sprintf(hook, "register_after_restore"):   "Runtime.AfterRestoreError",
	} {
		_, err := loadSource(t, source, nil).conn.Ready(t.Context())
		if failed, ok := errors.AsType[*plugins.InitError](err); !ok || failed.Type != wantType {
			t.Errorf("got %v, want %s", err, wantType)
		}
	}
}

func TestIntegrationPreloadCallsTheNodeFromTheImportAndFromWorkers(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	echo := func(_ context.Context, call *plugins.HostCall) (*plugins.HostReply, error) {
		return &plugins.HostReply{Body: []byte(call.Target)}, nil
	}
	f := loadSource(t, `
import covey, threading
early = covey.invoke("early")
threading.Thread(target=threading.Event().wait, name="refresher", daemon=True).start()
def handler(event, context):
    return early + covey.invoke("late")
`, echo)
	want(t, f.must("{}"), "earlylate")
	testenv.Poll(t, func() error {
		if log := f.stderr.String(); !strings.Contains(log, "do not run in workers: refresher;") {
			return fmt.Errorf("the log is %q", log)
		}
		return nil
	})
}

// peerServer answers each request with the address of its connection's client.
func peerServer(t *testing.T) *httptest.Server {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"TableNames": [%q]}`, r.RemoteAddr)
	}))
	t.Cleanup(server.Close)
	return server
}

func TestIntegrationPreloadClosesInheritedConnections(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	address := peerServer(t).Listener.Addr().(*net.TCPAddr)
	f := loadSource(t, fmt.Sprintf(`
import socket
database = socket.create_connection(("127.0.0.1", %d))
def handler(event, context):
    return {"read": len(database.recv(1))}
`, address.Port), nil)
	want(t, f.must("{}"), `{"read":0}`)
	testenv.Poll(t, func() error {
		if log := f.stderr.String(); !strings.Contains(log, "the connections to "+address.String()+" closed") {
			return fmt.Errorf("the log is %q", log)
		}
		return nil
	})
}

func TestIntegrationPreloadGivesBoto3AConnectionInEachWorker(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Program(t, interpreter, "-c", "import boto3")
	f := load(t, "withboto3.handler", nil, func(s *plugins.Setup) {
		preloaded(s)
		s.Env = frame.Attributes{{Name: "AWS_ENDPOINT_URL", Value: peerServer(t).URL}}
	})
	wantDistinct(t, f.meetAll(3))
	if log := f.stderr.String(); strings.Contains(log, "preload:") {
		t.Errorf("the log warns of Covey's own API: %s", log)
	}
}

func TestIntegrationPreloadGivesEachWorkerItsOwnDescriptors(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const calls = 4
	f := load(t, "opened.handler", nil, preloaded)
	wantDistinct(t, f.meetAll(calls))
	f.drain()
	_, out := f.ended()
	if want := "log: import" + strings.Repeat(" call", calls) + "\n"; !strings.Contains(out, want) {
		t.Errorf("%q lacks %q", out, want)
	}
	if want := "\x1ecall-0\x1fthrough a dup\n"; !strings.Contains(out, want) {
		t.Errorf("%q lacks %q", out, want)
	}
}

func TestIntegrationPreloadRefusesWhatWorkersWouldShare(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, tc := range []struct{ module, opens, want string }{
		{"io", `open(path, "w")`, "/data, open for writing"},
		{"io", `open(path, "a+")`, "/data, open for writing"},
		{"os", `open(path, os.O_RDWR | os.O_CREAT); os.dup2(kept, 0); os.close(kept)`, "descriptor 0 ("},
		{"sqlite3", "connect(path)", "/data, open for writing"},
		{"tempfile", `TemporaryFile("a+")`, "(deleted), open for writing"},
		{"tempfile", "TemporaryDirectory()", "share the TemporaryDirectory"},
		{"os", "pipe()", "(a pipe)"},
		{"multiprocessing", "Pipe()", "one of a pair of sockets"},
		{"select", "epoll()", "eventpoll"},
		{"socket", `create_server(("127.0.0.1", 0))`, "listens on 127.0.0.1:"},
		{"socket", `socket(type=socket.SOCK_DGRAM); kept.bind(("127.0.0.1", 0))`, "listens on 127.0.0.1:"},
		{"mmap", "mmap(-1, 4096)", "a writable mapping of anonymous memory"},
	} {
		source := fmt.Sprintf("path = %q\nimport %s\nkept = %[2]s.%s\ndef handler(event, context): pass", t.TempDir()+"/data", tc.module, tc.opens)
		_, err := loadSource(t, source, nil).conn.Ready(t.Context())
		failed, ok := errors.AsType[*plugins.InitError](err)
		if !ok || !strings.Contains(failed.Message, tc.want) || !strings.Contains(failed.Message, "register_after_restore") {
			t.Errorf("%s.%s: got %v, want %q and a remedy", tc.module, tc.opens, err, tc.want)
		}
	}
}

func TestIntegrationPreloadDisablesWhatIsOpenedAfterTheImport(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	f := loadSource(t, `
import errno, os
late = []
os.register_at_fork(before=lambda: late.extend(os.pipe()))
def handler(event, context):
    try:
        return {"wrote": os.write(late[1], b"x")}
    except OSError as err:
        return {"error": errno.errorcode[err.errno]}
`, nil)
	want(t, f.must("{}"), `{"error":"EBADF"}`)
}

func TestIntegrationPreloadKeepsAndNamesAFilledTemporaryDirectory(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	f := loadSource(t, `import os, tempfile, snapshot_restore_py
folder = tempfile.TemporaryDirectory()
model = folder.name + "/model"
open(model, "w").close()
def handler(event, context): pass
@snapshot_restore_py.register_after_restore
def own_folder():
    global folder
    folder = tempfile.TemporaryDirectory()
    os.stat(model)
`, nil)
	if _, err := f.conn.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	f.drain()
	f.ended()
	if log := f.stderr.String(); !strings.Contains(log, "all workers share the TemporaryDirectory") {
		t.Errorf("there is no warning in %q", log)
	}
}
