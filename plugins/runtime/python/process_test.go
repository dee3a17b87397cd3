package python_test

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/runtime/python"
	"github.com/covey-dev/covey/test/testenv"
)

// ended waits for the process to exit and returns its status and remaining output.
func (f *function) ended() (int, string) {
	f.t.Helper()
	select {
	case <-f.done:
	case <-time.After(waitTimeout):
		f.t.Fatal("the process did not end")
	}
	out, err := io.ReadAll(f.stdout)
	if err != nil {
		f.t.Fatal(err)
	}
	return f.cmd.ProcessState.ExitCode(), strings.TrimPrefix(string(out), frame.Handshake)
}

// drain asks the process to exit. The request can fail if the process exits first, so
// only the exit status is meaningful.
func (f *function) drain() { _ = f.conn.Drain() }

func TestIntegrationProbeAndInterpreters(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	needPython(t)
	for _, path := range python.Interpreters() {
		if !filepath.IsAbs(path) {
			t.Errorf("%s is not absolute", path)
		}
	}
	probe := python.Probe(interpreter)
	out, err := exec.Command(probe[0], probe[1:]...).Output()
	if err != nil || !strings.HasPrefix(string(out), "3.") {
		t.Errorf("got %q, %v", out, err)
	}
}

func TestIntegrationDrainEndsTheProcessAfterItsCalls(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, handler := range []string{"main.host", "main.host_thread"} {
		t.Run(handler, func(t *testing.T) {
			t.Parallel()
			gone := make(chan struct{})
			var started atomic.Int64
			f := load(t, handler, func(ctx context.Context, _ *plugins.HostCall) (*plugins.HostReply, error) {
				started.Add(1)
				select {
				case <-gone:
				case <-ctx.Done():
				}
				return &plugins.HostReply{Body: []byte("late")}, nil
			}, func(s *plugins.Setup) { s.Concurrency = 4 })
			if _, err := f.conn.Ready(t.Context()); err != nil {
				t.Fatal(err)
			}
			var wg sync.WaitGroup
			for _, size := range []int{0, 1 << 20} { // The second uses a bulk connection.
				wg.Go(func() {
					body := `{"send":1}` + strings.Repeat(" ", size)
					r, err := f.conn.Invoke(t.Context(), &plugins.Call{Body: []byte(body)})
					if err != nil {
						t.Errorf("%d bytes: %v", size, err)
						return
					}
					r.Release()
				})
			}
			testenv.Poll(t, func() error {
				if n := started.Load(); n != 2 {
					return fmt.Errorf("%d calls have begun", n)
				}
				return nil
			})
			f.drain()
			close(gone)
			wg.Wait()
			if code, out := f.ended(); code != 0 || !strings.HasSuffix(out, "the nest is empty\n") {
				t.Errorf("exit status %d, output %q", code, out)
			}
		})
	}
}

func TestIntegrationIdleProcessIsDrained(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, handler := range []string{"main.slow", "main.hidden", "main.instance"} {
		f := load(t, handler, nil, nil)
		f.must("0")
		f.must("0" + strings.Repeat(" ", 64<<10))
		f.drain()
		if code, _ := f.ended(); code != 0 {
			t.Errorf("%s: exit status %d", handler, code)
		}
	}
}

func TestIntegrationEOFExitsImmediately(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, handler := range []string{"main.slow", "main.hidden_wait", "main.endless_async"} {
		f := load(t, handler, nil, nil)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			_, _ = f.invoke(ctx, "", "3600")
		}()
		if _, err := f.conn.Ready(t.Context()); err != nil {
			t.Fatal(err)
		}
		_ = f.conn.Close()
		cancel()
		<-done
		if code, _ := f.ended(); code != 0 {
			t.Errorf("%s: exit status %d", handler, code)
		}
	}
}

func TestIntegrationUnusedProcessExits(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	b := startPrewarmed(t, install(t))
	defer b.stop()
	<-b.hello
	_ = b.session.Close()
	b.wg.Wait()
	if code := b.cmd.ProcessState.ExitCode(); code != 0 {
		t.Errorf("exit status %d", code)
	}
}

func TestIntegrationProcessWithoutDataPlaneSaysSo(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	command := python.Command(interpreter, install(t))
	out, err := exec.Command(command[0], command[1:]...).CombinedOutput()
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != 2 || !strings.Contains(string(out), "descriptor 3") {
		t.Errorf("got %v, %s", err, out)
	}
}

// Each case is a protocol violation.
func TestIntegrationMalformedFramesEndTheProcess(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	header := func(h frame.Header, rest string) string { return string(h.AppendTo(nil)) + rest }
	for name, bytes := range map[string]string{
		"oversize":        header(frame.Header{Length: 1<<20 + 1, Type: frame.InvokeCall, ID: 1}, ""),
		"unknown type":    header(frame.Header{Type: 99}, ""),
		"type zero":       header(frame.Header{}, ""),
		"head too long":   header(frame.Header{Length: 1, Head: 2, Type: frame.InvokeCall, ID: 1}, "x"),
		"call id zero":    header(frame.Header{Type: frame.InvokeCall}, ""),
		"no body length":  header(frame.Header{Length: 1, Head: 1, Type: frame.InvokeCall, Flags: frame.FlagMore, ID: 1}, "\x00"),
		"setup cut off":   header(frame.Header{Length: 2, Type: frame.SetupFrame}, "\x7fx"),
		"hello too new":   header(frame.Header{Length: 2, Head: 2, Type: frame.Hello}, "\x09\x09"),
		"bulk without fd": header(frame.Header{Type: frame.Hello, Flags: frame.FlagBulk}, ""),
		"short credit":    header(frame.Header{Length: 1, Type: frame.Credit, ID: 1}, "x"),
		"stray answer":    header(frame.Header{Length: 0, Type: frame.HostReply, Flags: frame.FlagStream, ID: 1}, ""),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			local, remote, err := plugins.Pair()
			if err != nil {
				t.Fatal(err)
			}
			defer local.Close()
			command := python.Command(interpreter, install(t))
			cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
			cmd.ExtraFiles = []*os.File{remote}
			var stderr lockedBuffer
			cmd.Stderr = &stderr
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			_ = remote.Close()
			if _, err := local.Write([]byte(bytes)); err != nil {
				t.Fatal(err)
			}
			_ = cmd.Wait()
			if code := cmd.ProcessState.ExitCode(); code != 1 || !strings.HasPrefix(stderr.String(), "covey: ") || strings.Contains(stderr.String(), "Traceback") {
				t.Errorf("%s: exit status %d, %s", hex.EncodeToString([]byte(bytes)), code, stderr.String())
			}
		})
	}
}

// otherFunction replies to a host call with its payload repeated three times.
func otherFunction(_ context.Context, call *plugins.HostCall) (*plugins.HostReply, error) {
	reply := &plugins.HostReply{Body: []byte(strings.Repeat(string(call.Body), 3))}
	reply.ContentType = call.ContentType
	return reply, nil
}

func TestIntegrationHostCallsFromEverywhere(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, handler := range []string{"main.host", "main.host_blocking", "main.host_thread"} {
		t.Run(handler, func(t *testing.T) {
			t.Parallel()
			f := load(t, handler, otherFunction, nil)
			// The larger payload is chunked in both directions.
			for _, n := range []int{1, 100_000, 2 << 20} {
				want(t, f.must(fmt.Sprintf(`{"send":%d}`, n)), fmt.Sprintf(`{"n":%d,"type":"text/plain; charset=utf-8"}`, 3*n))
			}
		})
	}
	want(t, load(t, "main.host_own_loop", otherFunction, nil).must("null"), `{"n":9}`)
}

func TestIntegrationHostCallsDuringInit(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	f := load(t, "eager.handler", otherFunctionOnce, nil)
	want(t, f.must("null"), `{"early":{"for":"eager"},"threaded":[{"for":"thread"}]}`)
}

// otherFunctionOnce echoes the payload.
func otherFunctionOnce(_ context.Context, call *plugins.HostCall) (*plugins.HostReply, error) {
	return &plugins.HostReply{Body: append([]byte(nil), call.Body...)}, nil
}

func TestIntegrationHostCallEndsWithItsCall(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testCancelled(t, "main.waits_for_host", `["Cancelled"]`)
}

// TestIntegrationPreparedBytecodeIsUsed modifies the source after caching it, to see
// which version runs.
func TestIntegrationPreparedBytecodeIsUsed(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	dir := install(t)
	code := t.TempDir()
	write := func(name, text string) {
		t.Helper()
		path := filepath.Join(code, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	write("main.py", "import lib.deep\n\ndef handler(event, context):\n    return ['prepared', lib.deep.WORD]\n")
	write("vendor/lib/deep.py", "WORD = 'deep'\n")
	write("template.py", "{{ this is no Python }}\n")
	cache := prepare(t, dir, code)
	write("main.py", "import lib.deep\n\ndef handler(event, context):\n    return ['changed', lib.deep.WORD]\n")
	for cache, body := range map[string]string{cache: `["prepared","deep"]`, "": `["changed","deep"]`} {
		f := load(t, "", nil, func(s *plugins.Setup) { s.Code, s.Cache = code, cache })
		want(t, f.must("null"), body)
	}
	if _, err := os.Stat(filepath.Join(code, "__pycache__")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the runtime wrote to the code directory: %v", err)
	}
}

func TestIntegrationRespondsToPing(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, handler := range []string{"main.slow", "main.instance"} {
		f := load(t, handler, nil, nil)
		if _, err := f.conn.Ready(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := f.conn.Ping(t.Context()); err != nil {
			t.Errorf("%s: %v", handler, err)
		}
	}
}
