package lambda_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
	"github.com/covey-dev/covey/test/testenv"
)

// timeout bounds every wait in a test.
const timeout = time.Minute

// prewarmed is a runtime process started before it has a function.
type prewarmed struct {
	conn   *plugins.Conn
	cmd    *exec.Cmd
	output outputFile
	once   sync.Once
}

// outputFile names the file with a process's output. No goroutine copies to it, so tests see whether a
// call's output precedes its reply, as the node's END line requires.
type outputFile string

func (f outputFile) String() string {
	text, _ := os.ReadFile(string(f)) // the test then misses its lines
	return string(text)
}

// ownSession, in the environment, makes startPrewarmed start a session as the sandbox does.
const ownSession = "TEST_OWN_SESSION=1"

// startPrewarmed starts a runtime process and stops it after the test.
func startPrewarmed(t testing.TB, env ...string) *prewarmed {
	t.Helper()
	local, remote, err := plugins.Pair()
	if err != nil {
		t.Fatal(err)
	}
	defer remote.Close()
	process := host(t, nil)
	cmd := exec.Command(process.Command[0])
	cmd.ExtraFiles = []*os.File{remote}
	cmd.Env = append(append(process.Env, env...), "COVEY_PLUGIN=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: slices.Contains(env, ownSession)}
	output, err := os.CreateTemp(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	defer output.Close()
	b := &prewarmed{cmd: cmd, output: outputFile(output.Name())}
	cmd.Stderr = output
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	b.conn = plugins.NewConn(local, plugins.ConnConfig{})
	t.Cleanup(func() {
		b.stop()
		if t.Failed() {
			t.Logf("it printed:\n%s", b.output.String())
		}
	})
	return b
}

func (b *prewarmed) stop() {
	b.once.Do(func() {
		_ = b.cmd.Process.Kill()
		_ = b.conn.Close()
		_ = b.cmd.Wait()
	})
}

// lines returns the log lines of a request id; "" selects lines without one.
func (b *prewarmed) lines(requestID string) []plugins.LogLine {
	var out []plugins.LogLine
	for line := range strings.Lines(b.output.String()) {
		if l := plugins.ParseLogLine([]byte(line), time.Now()); l.RequestID == requestID {
			out = append(out, l)
		}
	}
	return out
}

func newCall(id string, body []byte) *plugins.Call {
	call := &plugins.Call{Body: body}
	call.RequestID, call.Attempt, call.App, call.Function, call.Version = id, 1, "default", "f", 1
	return call
}

// invoke runs a call that must succeed.
func (b *prewarmed) invoke(t testing.TB, id string, body []byte) []byte {
	t.Helper()
	out, err := b.try(newCall(id, body))
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// try runs a call and returns its whole output.
func (b *prewarmed) try(call *plugins.Call) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	reply, err := b.conn.Invoke(ctx, call)
	if err != nil {
		return nil, err
	}
	defer reply.Release()
	if reply.Stream != nil {
		defer reply.Stream.Close()
		return io.ReadAll(reply.Stream)
	}
	return bytes.Clone(reply.Body), nil
}

func setupOf(code, handler string, env ...string) *runtimesdk.Setup {
	s := &runtimesdk.Setup{
		App: "default", Function: "f", Version: 1, Code: code, Handler: handler,
		Timeout: time.Minute, Concurrency: 1, Memory: 256 << 20,
	}
	for _, e := range env {
		name, value, _ := strings.Cut(e, "=")
		s.Env = append(s.Env, frame.Attribute{Name: name, Value: value})
	}
	return s
}

// write creates a package from the given files.
func write(t testing.TB, files map[string]string) string {
	t.Helper()
	code := t.TempDir()
	for name, text := range files {
		path := filepath.Join(code, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		// Write from a separate process. Otherwise a child forked by another test could
		// inherit the writable descriptor and cause ETXTBSY.
		tee := exec.Command("sh", "-c", `cat >"$0" && chmod 755 "$0"`, path)
		tee.Stdin = strings.NewReader(text)
		if out, err := tee.CombinedOutput(); err != nil {
			t.Fatalf("write %s: %v: %s", path, err, out)
		}
	}
	return code
}

// apiDriver is an instance with an idle program, so that the test can call the Runtime
// API itself.
type apiDriver struct {
	*prewarmed
	env    map[string]string // of the program
	client *http.Client
}

// idleScript saves its environment and sleeps.
const idleScript = `#!/bin/sh
pwd > "$PUPPET.new"
env >> "$PUPPET.new"
mv "$PUPPET.new" "$PUPPET"
exec sleep 60
`

// startAPIDriver starts an apiDriver. Its requests may block until the test times out.
func startAPIDriver(t *testing.T, change func(*runtimesdk.Setup), env ...string) *apiDriver {
	t.Helper()
	file := filepath.Join(t.TempDir(), "apiDriver")
	setup := setupOf(write(t, map[string]string{"bootstrap": idleScript}), "", "PUPPET="+file)
	if change != nil {
		change(setup)
	}
	p := &apiDriver{prewarmed: startPrewarmed(t, env...), env: make(map[string]string), client: &http.Client{Transport: &http.Transport{}}}
	t.Cleanup(p.client.CloseIdleConnections)
	if err := p.conn.Setup(setup); err != nil {
		t.Fatal(err)
	}
	testenv.Poll(t, func() error {
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		for i, line := range strings.Split(strings.TrimSpace(string(text)), "\n") {
			name, value, _ := strings.Cut(line, "=")
			if i == 0 {
				name, value = "cwd", line
			}
			p.env[name] = value
		}
		return nil
	})
	return p
}

// request sends a request to the Runtime API and reads the whole response.
func (p *apiDriver) request(method, path string, body io.Reader, header http.Header) (*http.Response, string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, "http://"+p.env["AWS_LAMBDA_RUNTIME_API"]+"/2018-06-01/"+path, body)
	if err != nil {
		return nil, "", err
	}
	for name, values := range header {
		r.Header[name] = values
	}
	if trailing, ok := body.(*trailingReader); ok {
		r.Trailer = trailing.trailer
	}
	resp, err := p.client.Do(r)
	if err != nil {
		return nil, "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	return resp, string(text), err
}

// do is like request, but must run on the test's goroutine.
func (p *apiDriver) do(t *testing.T, method, path string, body io.Reader, header http.Header) (*http.Response, string) {
	t.Helper()
	resp, text, err := p.request(method, path, body, header)
	if err != nil {
		t.Fatalf("%s %s: %v", method, path, err)
	}
	return resp, text
}

// next takes the next event.
func (p *apiDriver) next(t *testing.T) (*http.Response, string) {
	t.Helper()
	resp, body := p.do(t, "GET", "runtime/invocation/next", nil, nil)
	if resp.StatusCode != http.StatusOK {
		t.Fatalf("next: status %d: %s", resp.StatusCode, body)
	}
	return resp, body
}

// respond posts a call's response and checks the API's status.
func (p *apiDriver) respond(t *testing.T, id string, body io.Reader, header http.Header, want int) string {
	t.Helper()
	resp, text := p.do(t, "POST", "runtime/invocation/"+id+"/response", body, header)
	if resp.StatusCode != want {
		t.Errorf("response of %s: status %d, want %d: %s", id, resp.StatusCode, want, text)
	}
	return text
}

// outcome is the result of a call.
type outcome struct {
	reply *plugins.Result
	body  []byte
	err   error
}

// send starts a call and returns a channel for its outcome.
func (p *apiDriver) send(call *plugins.Call) <-chan outcome {
	out := make(chan outcome, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		reply, err := p.conn.Invoke(ctx, call)
		if err != nil {
			out <- outcome{err: err}
			return
		}
		defer reply.Release()
		o := outcome{reply: reply, body: bytes.Clone(reply.Body)}
		if reply.Stream != nil {
			defer reply.Stream.Close()
			o.body, o.err = io.ReadAll(reply.Stream)
		}
		out <- o
	}()
	return out
}

// failure waits for a call to fail with a function error.
func failure(t *testing.T, out <-chan outcome) *plugins.FunctionError {
	t.Helper()
	o := <-out
	e, ok := errors.AsType[*plugins.FunctionError](o.err)
	if !ok {
		t.Fatalf("got %v, want a *FunctionError", o.err)
	}
	return e
}

// trailingReader sets trailers once it has been read to its end.
type trailingReader struct {
	io.Reader
	trailer http.Header
	values  map[string]string
}

func newTrailing(body string, values map[string]string) *trailingReader {
	r := &trailingReader{Reader: strings.NewReader(body), trailer: make(http.Header), values: values}
	for name := range values {
		r.trailer[name] = nil
	}
	return r
}

func (r *trailingReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if errors.Is(err, io.EOF) {
		for name, value := range r.values {
			r.trailer.Set(name, value)
		}
	}
	return n, err
}

func messages(lines []plugins.LogLine) string {
	var b strings.Builder
	for _, l := range lines {
		fmt.Fprintln(&b, l.Message)
	}
	return b.String()
}
