package python_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/runtime/python"
	"github.com/covey-dev/covey/test/testenv"
)

// waitTimeout bounds every wait in a test.
const waitTimeout = time.Minute

// function is a runtime process with a function loaded.
type function struct {
	t      *testing.T
	cmd    *exec.Cmd
	conn   *plugins.Conn
	stdout io.Reader
	stderr lockedBuffer
	done   chan struct{} // closed when the process has exited
	calls  int
}

// lockedBuffer is a buffer that can be read while it is being written.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

// load starts the runtime with a handler from testdata/behaviour. change may modify the
// SETUP.
func load(t *testing.T, handler string, host plugins.HostHandler, change func(*plugins.Setup)) *function {
	t.Helper()
	dir := install(t)
	local, remote, err := plugins.Pair()
	if err != nil {
		t.Fatal(err)
	}
	defer remote.Close()
	stdout, output, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer output.Close()
	command := python.Command(interpreter, dir)
	f := &function{t: t, cmd: exec.Command(command[0], command[1:]...), stdout: stdout, done: make(chan struct{})}
	f.cmd.ExtraFiles = []*os.File{remote}
	f.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	f.cmd.Env = []string{"COVEY_PLUGIN=1", "PATH=/usr/bin:/bin", "TMPDIR=" + t.TempDir()}
	f.cmd.Stdout, f.cmd.Stderr = output, &f.stderr
	if err := f.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	f.conn = plugins.NewConn(local, plugins.ConnConfig{Host: host})
	var wg sync.WaitGroup
	wg.Go(func() {
		_ = f.cmd.Wait()
		close(f.done)
	})
	t.Cleanup(func() {
		_ = syscall.Kill(-f.cmd.Process.Pid, syscall.SIGKILL) // as on a node, where no child outlives its instance
		_ = f.conn.Close()                                    // ends the processes that it has forked
		wg.Wait()
		_ = stdout.Close()
		if t.Failed() {
			t.Logf("standard error:\n%s", f.stderr.String())
		}
	})
	code, err := filepath.Abs("testdata/behaviour")
	if err != nil {
		t.Fatal(err)
	}
	setup := &plugins.Setup{App: "default", Function: "behaviour", Version: 1, Handler: handler, Code: code, Timeout: waitTimeout, Concurrency: 1}
	if change != nil {
		change(setup)
	}
	if err := f.conn.Setup(setup); err != nil {
		t.Fatal(err)
	}
	return f
}

// reply is a call's complete response.
type reply struct {
	body string
	frame.Result
	streamed bool
}

// invoke runs one call with a payload of the given content type.
func (f *function) invoke(ctx context.Context, contentType, payload string) (reply, error) {
	f.calls++
	call := &plugins.Call{Body: []byte(payload)}
	call.RequestID, call.Attempt, call.ContentType = fmt.Sprint("call-", f.calls), 1, contentType
	answer, err := f.conn.Invoke(ctx, call)
	if err != nil {
		return reply{}, err
	}
	defer answer.Release()
	r := reply{Result: answer.Result, body: string(answer.Body), streamed: answer.Stream != nil}
	if r.streamed {
		defer answer.Stream.Close()
		b, err := io.ReadAll(answer.Stream)
		return reply{Result: answer.Result, body: string(b), streamed: true}, err
	}
	return r, nil
}

// must runs a call with a JSON payload that must succeed.
func (f *function) must(payload string) reply {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), waitTimeout)
	defer cancel()
	r, err := f.invoke(ctx, "application/json", payload)
	if err != nil {
		f.t.Fatalf("%.100s: %v", payload, err)
	}
	return r
}

// want compares a body.
func want(t *testing.T, r reply, body string) {
	t.Helper()
	if r.body != body {
		t.Errorf("got %.300q, want %.300q", r.body, body)
	}
}

func TestIntegrationEventIsDecodedByContentType(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	f := load(t, "main.describe", nil, nil)
	for _, c := range []struct{ contentType, payload, typ, repr string }{
		{"application/json", `{"a":1}`, "dict", "{'a': 1}"},
		{"application/cloudevents+json; charset=utf-8", `[1]`, "list", "[1]"},
		{"", `7`, "int", "7"},
		{"", `not json`, "bytes", "b'not json'"},
		{"application/x-www-form-urlencoded", `{"name": "quail"}`, "dict", "{'name': 'quail'}"},
		{"text/csv", `7`, "bytes", "b'7'"},
		{"application/octet-stream", "\xff\x00", "bytes", `b'\xff\x00'`},
		{"", "", "NoneType", "None"},
	} {
		r, err := f.invoke(t.Context(), c.contentType, c.payload)
		if err != nil {
			t.Errorf("%s %q: %v", c.contentType, c.payload, err)
			continue
		}
		if !strings.Contains(r.body, `"type":"`+c.typ+`"`) || !strings.Contains(r.body, strings.ReplaceAll(c.repr, `\`, `\\`)) {
			t.Errorf("%s %q: got %s", c.contentType, c.payload, r.body)
		}
	}
	_, err := f.invoke(t.Context(), "application/json", "{")
	var function *plugins.FunctionError
	if !errors.As(err, &function) || function.Type != "InvalidInput" || function.Unhandled {
		t.Errorf("got %v, want InvalidInput", err)
	}
}

func TestIntegrationRawHandlerGetsBytes(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	f := load(t, "main.describe_raw", nil, nil)
	want(t, f.must(`{"a":1}`), `{"type":"bytes","repr":"b'{\"a\":1}'","payload":"{\"a\":1}"}`)
	big := strings.Repeat("x", 5<<19)
	if r := f.must(big); len(r.body) < 2*len(big) || !strings.HasPrefix(r.body, `{"type":"bytes"`) {
		t.Errorf("got %.100q", r.body)
	}
}

func TestIntegrationResponsesBecomeBytes(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	f := load(t, "main.answers", nil, nil)
	for _, c := range []struct{ kind, body, contentType string }{
		{"none", "null", "application/json"},
		{"text", "chirp é", "text/plain; charset=utf-8"},
		{"bytes", "\x00\xff", ""},
		{"view", "seen", ""},
		{"list", `[1,{"a":null}]`, "application/json"},
		{"half", `{"half": "\ud83d"}`, "application/json"},
	} {
		r := f.must(`"` + c.kind + `"`)
		want(t, r, c.body)
		if r.ContentType != c.contentType {
			t.Errorf("%s: content type %q, want %q", c.kind, r.ContentType, c.contentType)
		}
	}
	for kind, cause := range map[string]string{"set": "type set", "nan": "Out of range", "surrogate": "surrogates"} {
		_, err := f.invoke(t.Context(), "application/json", `"`+kind+`"`)
		var function *plugins.FunctionError
		if !errors.As(err, &function) || function.Type != frame.ErrorBadResult || !strings.Contains(function.Message, cause) {
			t.Errorf("%s: got %v, want %s", kind, err, cause)
		}
	}
}

func TestIntegrationResponseCarriesStatusAndAttributes(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	r := load(t, "main.beside", nil, nil).must("null")
	if r.ContentType != "text/html" || r.Status != 201 || r.Attributes.Get("Location") != "/nest" || r.body != "<p>" {
		t.Errorf("got %+v", r)
	}
	if r.Stats.Init <= 0 || r.Stats.Run <= 0 || r.Stats.PeakMemory < 1<<20 {
		t.Errorf("stats %+v", r.Stats)
	}
}

func TestIntegrationGeneratorStreamsValues(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	r := load(t, "main.objects", nil, nil).must("null")
	want(t, r, "{\"n\":1}\ntext\nbytes")
	if !r.streamed || r.ContentType != "application/x-ndjson" {
		t.Errorf("got %+v", r)
	}
	if r := load(t, "main.nothing", nil, nil).must("null"); r.streamed || r.body != "" {
		t.Errorf("an empty generator: got %+v", r)
	}
}

// TestIntegrationStreamIsPacedAndClosed checks that a generator does not outrun its
// reader and is closed along with it.
func TestIntegrationStreamIsPacedAndClosed(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for handler, closed := range map[string]string{"main.endless_or_state": "sync", "main.endless_async": "async"} {
		t.Run(closed, func(t *testing.T) {
			t.Parallel()
			f := load(t, handler, nil, func(s *plugins.Setup) { s.Concurrency = 4 })
			call := &plugins.Call{Body: []byte("null")}
			answer, err := f.conn.Invoke(t.Context(), call)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := io.ReadFull(answer.Stream, make([]byte, 3<<20)); err != nil {
				t.Fatal(err)
			}
			// 3 MB have been read, and 1.5 MB may be in flight.
			produced := func(want string) error {
				if r := f.must(`"state"`); !strings.Contains(r.body, want) {
					return fmt.Errorf("state %s, want %s in it", r.body, want)
				}
				return nil
			}
			var n int
			if _, err := fmt.Sscanf(f.must(`"state"`).body, `{"produced":%d`, &n); err != nil || n < 48 || n > 80 {
				t.Errorf("%d chunks for a reader of 48: %v", n, err)
			}
			_ = answer.Stream.Close()
			answer.Release()
			testenv.Poll(t, func() error { return produced(`"closed":["` + closed + `"]`) })
		})
	}
}

func TestIntegrationUnhandledErrorShowsTheHandlersTraceback(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	f := load(t, "main.deep", nil, nil)
	_, err := f.invoke(t.Context(), "", "null")
	var function *plugins.FunctionError
	if !errors.As(err, &function) || function.Type != "LookupError" || function.Message != "no worm" || !function.Unhandled {
		t.Fatalf("got %v", err)
	}
	if !strings.HasPrefix(function.Stack, "Traceback") || !strings.Contains(function.Stack, "in fall") || strings.Contains(function.Stack, "covey_runtime") {
		t.Errorf("stack:\n%s", function.Stack)
	}
}

func TestIntegrationInitFailureIsShown(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for handler, texts := range map[string][2]string{
		"broken.handler":    {"SyntaxError", "def handler(event, context)"},
		"absent.handler":    {"ModuleNotFoundError", "No module named 'absent'"},
		"main.absent":       {"HandlerNotFound", "has no absent"},
		"main.NOT_CALLABLE": {"HandlerNotFound", "not a function"},
		"unary.handler":     {"BadHandler", "must take two arguments"},
		"unary.three":       {"BadHandler", "must take two arguments"},
		"handler":           {"HandlerNotFound", "module.function"},
		"../main.handler":   {"HandlerNotFound", "module.function"},
	} {
		t.Run(handler, func(t *testing.T) {
			t.Parallel()
			f := load(t, handler, nil, nil)
			_, err := f.conn.Ready(t.Context())
			var failed *plugins.InitError
			if !errors.As(err, &failed) || failed.Type != texts[0] {
				t.Fatalf("got %v, want %s", err, texts[0])
			}
			if !strings.Contains(failed.Message+failed.Stack, texts[1]) || !strings.Contains(failed.Stack, texts[0]) && !strings.Contains(texts[0], "Handler") {
				t.Errorf("message %q, stack:\n%s", failed.Message, failed.Stack)
			}
			<-f.done
			if code := f.cmd.ProcessState.ExitCode(); code != 1 {
				t.Errorf("exit status %d", code)
			}
		})
	}
}

func TestIntegrationModuleInDirectory(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	want(t, load(t, "tools/deep.handler", nil, nil).must("null"), `{"name":"tools.deep"}`)
}

func TestIntegrationHandlerRunsOnTheMainThread(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	want(t, load(t, "main.where", nil, nil).must("null"), `{"thread":true,"twigs":12,"covey":false}`)
	want(t, load(t, "main.instance", nil, nil).must("null"), `{"main":true}`)
}

func TestIntegrationOutputIsFlushedBeforeResponse(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	f := load(t, "main.prints", nil, nil)
	f.must("1")
	got := make([]byte, len(frame.Handshake+"out 1\nno newline"))
	if _, err := io.ReadFull(f.stdout, got); err != nil || string(got) != frame.Handshake+"out 1\nno newline" {
		t.Errorf("got %q, %v", got, err)
	}
	testenv.Poll(t, func() error {
		if s := f.stderr.String(); s != "err 1\n" {
			return fmt.Errorf("standard error %q", s)
		}
		return nil
	})
}

func TestIntegrationLoggingWritesTheNodesLines(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	f := load(t, "main.logs", nil, nil)
	f.must("null")
	var lines []plugins.LogLine
	testenv.Poll(t, func() error {
		lines = lines[:0]
		long := 0
		for line := range strings.Lines(f.stderr.String()) {
			if !strings.HasSuffix(line, "\n") {
				return errors.New("the last line is incomplete")
			}
			l := plugins.ParseLogLine([]byte(line), time.Time{})
			if l.RequestID != "call-1" || l.Time.IsZero() || len(line) > 16<<10 {
				t.Fatalf("line of %d bytes %+.200v", len(line), l)
			}
			lines = append(lines, l)
			long += strings.Count(l.Message, "x")
		}
		if len(lines) < 3 || long < 40000 {
			return fmt.Errorf("%d lines", len(lines))
		}
		return nil
	})
	if l := lines[0]; l.Level != "warn" || l.Message != "low on twigs" || string(l.Fields) != `{"@module":"nest","left":3}` {
		t.Errorf("got %+v %s", l, l.Fields)
	}
	if l := lines[1]; l.Level != "error" || !strings.HasPrefix(l.Message, "fell\nTraceback") || !strings.Contains(l.Message, "ZeroDivisionError") {
		t.Errorf("got %+v", l)
	}
}

func TestIntegrationChildrenDoNotInheritTheDataPlane(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	want(t, load(t, "main.inherited", nil, nil).must("null"), "closed")
}

func TestIntegrationHandlerSetsExitStatus(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	f := load(t, "main.exits", nil, nil)
	_, err := f.invoke(t.Context(), "application/json", "3")
	if <-f.done; !errors.As(err, new(*plugins.ExitError)) || f.cmd.ProcessState.ExitCode() != 3 {
		t.Errorf("got %v, and %v", err, f.cmd.ProcessState)
	}
	_, err = load(t, "main.exits", nil, shared).invoke(t.Context(), "application/json", "3")
	if exit, ok := errors.AsType[*plugins.WorkerExitError](err); !ok || exit.Code != 3 {
		t.Errorf("a worker's call got %v", err)
	}
}

// This test sends more calls than the function's concurrency.
func TestIntegrationCallsWaitForTheirTurn(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	f := load(t, "main.slow", nil, nil)
	var wg sync.WaitGroup
	for range 5 {
		wg.Go(func() {
			reply, err := f.conn.Invoke(t.Context(), &plugins.Call{Body: []byte("0.02")})
			if err != nil || string(reply.Body) != "slept" {
				t.Errorf("got %v", err)
				return
			}
			reply.Release()
		})
	}
	wg.Wait()
}

func TestIntegrationHandlersThatTurnOutToBeAsync(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	want(t, load(t, "main.hidden", nil, nil).must("null"), `{"id":"call-1","main":false}`)
	want(t, load(t, "main.hidden_stream", nil, nil).must("null"), "{\"n\":0}\n{\"n\":1}\n{\"n\":2}\n")
	testCancelled(t, "main.hidden_wait", `["hidden"]`)
}

// testCancelled cancels a call once its handler has made a host call or written "waiting",
// and waits until the handler notices.
func testCancelled(t *testing.T, handler, state string) {
	t.Helper()
	var called atomic.Bool
	f := load(t, handler, func(ctx context.Context, _ *plugins.HostCall) (*plugins.HostReply, error) {
		called.Store(true)
		<-ctx.Done()
		return nil, ctx.Err()
	}, func(s *plugins.Setup) { s.Concurrency = 2 })
	f.must(`"state"`)
	// Use no deadline, because the function might notice that first.
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error, 1)
	go func() {
		_, err := f.invoke(ctx, "", "null")
		result <- err
	}()
	testenv.Until(t, "the handler waits", func() bool { return called.Load() || strings.Contains(f.stderr.String(), "waiting") })
	cancel()
	if err := <-result; !errors.Is(err, context.Canceled) {
		t.Fatalf("got %v", err)
	}
	testenv.Poll(t, func() error {
		if r := f.must(`"state"`); r.body != state {
			return fmt.Errorf("got %s", r.body)
		}
		return nil
	})
}
