package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/plugintest"
	"github.com/covey-dev/covey/plugins/runtime/stdio"
	"github.com/covey-dev/covey/test/testenv"
)

// shell starts the runtime with a shell script as the function.
func shell(t *testing.T, script string, env ...frame.Attribute) plugintest.Function {
	t.Helper()
	return start(t, plugins.Setup{Code: code(t, map[string]string{"script*": "#!/bin/sh\n" + script}), Env: env})
}

func start(t *testing.T, s plugins.Setup) plugintest.Function {
	t.Helper()
	target := plugintest.ProcessTarget(plugintest.Process{
		Command: []string{os.Args[0]},
		Env:     []string{envBeRuntime + "=1", "TMPDIR=" + t.TempDir(), "PATH=" + os.Getenv("PATH")},
		Setup:   &s,
	})
	return target.Start(t, plugintest.Options{})
}

func invoke(ctx context.Context, f plugintest.Function, event string, attributes ...frame.Attribute) (string, error) {
	reply, err := call(ctx, f, event, attributes...)
	if err != nil {
		return "", err
	}
	defer reply.Release()
	if reply.Stream != nil {
		defer reply.Stream.Close()
		b, err := io.ReadAll(reply.Stream)
		return string(b), err
	}
	return string(reply.Body), nil
}

func call(ctx context.Context, f plugintest.Function, event string, attributes ...frame.Attribute) (*plugins.Result, error) {
	c := &plugins.Call{Body: []byte(event)}
	c.RequestID, c.Attempt, c.Attributes = "request-1", 1, attributes
	return f.Invoke(ctx, c)
}

// gone waits until the pid no longer exists.
func gone(t *testing.T, pid string) {
	t.Helper()
	n, err := strconv.Atoi(strings.TrimSpace(pid))
	if err != nil || n <= 1 {
		t.Fatalf("%q is not a pid", pid)
	}
	testenv.Poll(t, func() error {
		if err := syscall.Kill(n, 0); err == nil {
			return fmt.Errorf("process %d is still there", n)
		}
		return nil
	})
}

func TestInputAndOutput(t *testing.T) {
	t.Parallel()
	f := shell(t, `printf '%s|%s|%s|' "$1" "$COVEY_REQUEST_ID" "$PWD"; cat; echo aside >&2`, frame.Attribute{Name: stdio.EnvOutputType, Value: "text/plain"})
	large := strings.Repeat("0123456789", 500_000)
	for _, event := range []string{"", "x", large} {
		reply, err := call(t.Context(), f, event)
		if err != nil {
			t.Fatal(err)
		}
		if got := string(reply.Body); !strings.HasPrefix(got, "|request-1|/") || !strings.HasSuffix(got, "|"+event) {
			t.Errorf("got %.100q", got)
		}
		if reply.ContentType != "text/plain" {
			t.Errorf("the content type is %q", reply.ContentType)
		}
		if reply.Stats.CPU == 0 || reply.Stats.PeakMemory == 0 {
			t.Errorf("no usage: %+v", reply.Stats)
		}
		reply.Release()
	}
	testenv.Poll(t, func() error {
		if lines, err := f.Logs("request-1"); err != nil || len(lines) != 3 || lines[0].Message != "aside" {
			return errors.Join(err, fmt.Errorf("got the lines %+v", lines))
		}
		return nil
	})
}

func TestOtherUsersCanReopenTheOutput(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("only Linux checks the mode of a pipe")
	}
	reply, err := call(t.Context(), shell(t, `ls -lL /dev/stdout /dev/stderr`), "")
	if err != nil || strings.Count(string(reply.Body), "prw-rw-rw-") != 2 {
		t.Fatalf("got %+v, %v", reply, err)
	}
	reply.Release()
}

func TestErrorsOfPrograms(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, script       string
		typ, message       string
		exitCode           int
		unhandled, succeed bool
	}{
		{name: "status", script: "echo one >&2; echo two >&2; exit 3", typ: "ExitCode", message: "exit status 3: one\ntwo", exitCode: 3, unhandled: true},
		{name: "signal", script: "kill -SEGV $$", typ: "Signal", message: "signal 11", exitCode: 139, unhandled: true},
		{name: "typed", script: `echo '{"errorType":"NotFound","errorMessage":"no worm"}' >&2; exit 1`, typ: "NotFound", message: "no worm", exitCode: 1},
		{name: "not a program", script: "exec /dev/null", typ: "ExitCode", message: "exit status 126", exitCode: 126, unhandled: true},
		{name: "no error without a status", script: `echo '{"errorType":"NotFound"}' >&2`, succeed: true},
	} {
		_, err := invoke(t.Context(), shell(t, c.script), "")
		var failed *plugins.FunctionError
		switch {
		case c.succeed && err == nil:
		case !errors.As(err, &failed):
			t.Errorf("%s: got %v", c.name, err)
		case failed.Type != c.typ || !strings.Contains(failed.Message, c.message) || failed.Unhandled != c.unhandled || failed.ExitCode != c.exitCode:
			t.Errorf("%s: got %+v", c.name, failed)
		}
	}
}

func TestBackgroundProcessesDieWithTheCall(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]string{
		"a child":                    "sleep 300 & echo $!",
		"a child without the output": "sleep 300 >/dev/null 2>&1 & echo $!",
		"a session of its own":       `mkfifo "$TMPDIR/up"; setsid sh -c 'echo $$; echo >"$TMPDIR/up"; exec sleep 300' & read up <"$TMPDIR/up"`,
		"one that ignores signals":   `mkfifo "$TMPDIR/up"; sh -c 'trap "" TERM HUP; echo $$; echo >"$TMPDIR/up"; while :; do sleep 1; done' & read up <"$TMPDIR/up"`,
	} {
		ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
		pid, err := invoke(ctx, shell(t, script), "")
		cancel()
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		gone(t, pid)
	}
}

func TestCancelledProgramsEnd(t *testing.T) {
	t.Parallel()
	for _, script := range map[string]string{
		"one that waits":                 "echo $$; exec sleep 300",
		"one that does not want to":      "trap '' TERM; echo $$; while :; do sleep 0.1; done",
		"one whose child does the work":  "sh -c 'echo $$; exec sleep 300'; true",
		"one that cleans up when it has": "trap 'exit 0' TERM; echo $$; while :; do sleep 0.01; done",
	} {
		f := shell(t, script, frame.Attribute{Name: stdio.EnvStreamOutput, Value: "1"})
		ctx, cancel := context.WithCancel(t.Context())
		reply, err := f.Invoke(ctx, &plugins.Call{})
		if err != nil {
			t.Fatal(err)
		}
		pid := make([]byte, 20)
		n, err := reply.Stream.Read(pid)
		if err != nil {
			t.Fatal(err)
		}
		cancel()
		gone(t, string(pid[:n]))
		_ = reply.Stream.Close()
		reply.Release()
	}
}

func TestCancelledJobMayOutliveItsShell(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("needs a subreaper")
	}
	dir := t.TempDir()
	exists := func(name string) func() error {
		return func() error { _, err := os.Stat(dir + name); return err }
	}
	// Saving takes longer than the grace of other calls.
	f := shell(t, `cd `+dir+`; sh -c 'trap "sleep 1.2; : >saved; exit" TERM; : >started; while :; do sleep 0.1; done'; true`)
	ctx, cancel := context.WithCancel(t.Context())
	var calling sync.WaitGroup
	defer calling.Wait()
	defer cancel()
	calling.Go(func() { _, _ = invoke(ctx, f, "", frame.Attribute{Name: frame.AttributeJob, Value: "true"}) })
	testenv.Poll(t, exists("/started"))
	cancel()
	testenv.Poll(t, exists("/saved"))
}

func TestJobStreamsALargeOutputAndStillReportsItsExit(t *testing.T) {
	t.Parallel()
	for _, code := range []int{0, 3} {
		call := &plugins.Call{Invoke: frame.Invoke{RequestID: "job", LargeOutput: true}}
		call.Assert(frame.AttributeJob, "true")
		reply, err := shell(t, "head -c 7000000 /dev/zero; exit "+strconv.Itoa(code)).Invoke(t.Context(), call)
		if err != nil {
			t.Fatal(err)
		}
		output, err := reply.ReadAll(1 << 30)
		reply.Release()
		failure, failed := errors.AsType[*plugins.FunctionError](err)
		if code == 0 && len(output) != 7000000 || code != 0 && (!failed || failure.ExitCode != code) {
			t.Errorf("after exit %d, got %d bytes and %v", code, len(output), err)
		}
	}
}

func TestExpiredDeadlineLosesNoOutput(t *testing.T) {
	t.Parallel()
	p, end, err := newPipe()
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	defer syscall.Close(end)
	var expiring sync.WaitGroup
	defer expiring.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	expiring.Go(func() {
		for ctx.Err() == nil {
			p.markExited()
		}
	})
	for i := range 50_000 {
		b := []byte{0}
		if _, err := syscall.Write(end, b); err != nil {
			t.Fatal(err)
		}
		if _, err := p.Read(b); err != nil {
			t.Fatalf("byte %d is in the pipe, but got %v", i, err)
		}
	}
}

func TestEndlessOutputIsKilled(t *testing.T) {
	t.Parallel()
	_, err := invoke(t.Context(), shell(t, "exec yes"), "")
	var failed *plugins.FunctionError
	if !errors.As(err, &failed) || failed.Type != "ResponseTooLarge" {
		t.Errorf("got %v, want a *FunctionError of type ResponseTooLarge", err)
	}
}

func TestInitialisationOfPrograms(t *testing.T) {
	t.Parallel()
	const script = `[ -z "$COVEY_INIT_RUN" ] || { echo once >>"$HOME/init"; exit $STATUS; }; cat "$HOME/init"`
	on := frame.Attribute{Name: stdio.EnvInitRun, Value: "1"}
	home := frame.Attribute{Name: "HOME", Value: t.TempDir()}
	f := shell(t, script, on, home, frame.Attribute{Name: "STATUS", Value: "0"})
	for range 2 {
		if got, err := invoke(t.Context(), f, ""); err != nil || got != "once\n" {
			t.Errorf("got %q, %v", got, err)
		}
	}
	_, err := invoke(t.Context(), shell(t, script, on, home, frame.Attribute{Name: "STATUS", Value: "1"}), "")
	var failed *plugins.InitError
	if !errors.As(err, &failed) || failed.Type != "ExitCode" {
		t.Errorf("got %v, want an *InitError", err)
	}
}

func TestHostCallsRequireTheSecret(t *testing.T) {
	t.Parallel()
	api, err := invoke(t.Context(), shell(t, `printf %s "$COVEY_API"`), "")
	if err != nil {
		t.Fatal(err)
	}
	base := strings.Join(strings.Split(api, "/")[:3], "/")
	for _, c := range []struct {
		url    string
		denied bool
	}{
		{base + "/calls/request-1/invoke/f", true},
		{base + "/guess/invoke/f", true},
		{api + "/invoke/f", false},
	} {
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, c.url, nil)
		req.Close = true
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		if _ = resp.Body.Close(); (resp.StatusCode == http.StatusForbidden) != c.denied {
			t.Errorf("%+v: status %d", c, resp.StatusCode)
		}
	}
}
