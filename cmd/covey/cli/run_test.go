package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

// syncBuffer is a buffer that the command writes while the test reads.
type syncBuffer struct {
	mu sync.Mutex
	b  strings.Builder
}

func (s *syncBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *syncBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

// runProcess is a running `covey run` command.
type runProcess struct {
	t      *testing.T
	dir    string
	url    string
	stderr *syncBuffer
	end    func() int
}

// startRun serves the files with `covey run` until the test finishes.
func startRun(t *testing.T, files map[string]string) *runProcess {
	t.Helper()
	return startRunAs(t, "exec", files)
}

func startRunAs(t *testing.T, runtime string, files map[string]string) *runProcess {
	t.Helper()
	testenv.Root(t)
	s := &runProcess{t: t, dir: t.TempDir(), stderr: &syncBuffer{}}
	for name, content := range files {
		s.save(name, content)
	}
	out, theirs := io.Pipe()
	ctx, cancel := context.WithCancel(context.Background())
	code := make(chan int, 1)
	go func() {
		env := Env{Stdin: strings.NewReader(""), Stdout: theirs, Stderr: s.stderr, LookupEnv: func(string) (string, bool) { return "", false }}
		code <- Run(ctx, env, []string{"run", s.dir, "--runtime", runtime})
		_ = theirs.Close()
	}()
	s.end = sync.OnceValue(func() int {
		cancel()
		return <-code
	})
	t.Cleanup(func() {
		if got := s.end(); got != ExitOK {
			t.Errorf("exit code %d\n%s", got, s.stderr)
		}
	})
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatalf("no address: %v\n%s", err, s.stderr)
	}
	s.url = strings.TrimSpace(line)
	return s
}

// save replaces a file as editors do.
func (s *runProcess) save(name, content string) {
	s.t.Helper()
	path := filepath.Join(s.dir, name)
	aside := path + "~"
	if err := errors.Join(os.WriteFile(aside, []byte(content), 0o755), os.Rename(aside, path)); err != nil {
		s.t.Fatal(err)
	}
}

// call sends an event and returns the status and body.
func (s *runProcess) call(event string) (int, string) {
	s.t.Helper()
	resp, err := http.Post(s.url, "text/plain", strings.NewReader(event))
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return resp.StatusCode, string(body)
}

// await polls until check returns nil. A failure shows what the command printed.
func (s *runProcess) await(check func() error) {
	s.t.Helper()
	testenv.Poll(s.t, func() error {
		if err := check(); err != nil {
			return fmt.Errorf("%w\n%s", err, s.stderr)
		}
		return nil
	})
}

// awaitResponse polls until the function returns want.
func (s *runProcess) awaitResponse(want string) {
	s.t.Helper()
	s.await(func() error {
		if status, got := s.call("x"); status != http.StatusOK || got != want {
			return fmt.Errorf("got %d %q, want %q", status, got, want)
		}
		return nil
	})
}

// awaitStderr waits for a line on standard error.
func (s *runProcess) awaitStderr(want string) {
	s.t.Helper()
	s.await(func() error {
		if got := s.stderr.String(); !strings.Contains(got, want) {
			return fmt.Errorf("standard error does not contain %q", want)
		}
		return nil
	})
}

// awaitVersion waits for a version's ready message, which can follow its first
// responses.
func (s *runProcess) awaitVersion(n int) {
	s.t.Helper()
	s.awaitStderr(fmt.Sprintf("version %d is ready", n))
}

func TestIntegrationRunFollowsTheFiles(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := startRun(t, map[string]string{"f": "#!/bin/sh\necho one\n"})
	s.awaitResponse("one\n")
	s.save("f", "#!/bin/sh\necho two\n")
	s.awaitResponse("two\n")
	s.awaitVersion(2)
	s.awaitStderr("rebuilding")
	// After an error the previous version keeps serving, and the next save recovers.
	s.save("covey.yaml", "nmae: f\n")
	s.awaitStderr("covey.yaml:1:1: unknown key")
	s.awaitStderr("still serving version 2")
	s.awaitResponse("two\n")
	s.save("covey.yaml", "env: {A: three}\n")
	s.awaitVersion(3)
	s.save("f", "#!/bin/sh\necho $A\n")
	s.awaitResponse("three\n")
	s.awaitVersion(4)
	if got := s.end(); got != ExitOK {
		t.Errorf("exit code %d", got)
	}
	if _, err := http.Get(s.url); err == nil {
		t.Error("the server still responds after exit")
	}
}

func TestIntegrationRunAbortsAStreamThatFails(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := startRun(t, map[string]string{"f": "#!/bin/sh\necho half\nexit 1\n", "covey.yaml": "streamOutput: true\n"})
	s.awaitStderr("is running")
	resp, err := http.Post(s.url, "text/plain", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); err == nil {
		t.Errorf("%s with %q looks complete", resp.Status, body)
	}
}

func TestIntegrationRunIgnoresExcludedFiles(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	builds := filepath.Join(t.TempDir(), "builds")
	s := startRun(t, map[string]string{
		"covey.yaml":   "build: echo build >> " + builds + "\n",
		".coveyignore": "notes\n",
		"f":            "#!/bin/sh\necho one\n",
	})
	s.awaitResponse("one\n")
	s.save("notes", "x")
	s.await(func() error {
		raw, err := os.ReadFile(builds)
		if err == nil && strings.Count(string(raw), "build") < 2 {
			err = errors.New("not built again")
		}
		return err
	})
	s.save("f", "#!/bin/sh\necho two\n")
	s.awaitResponse("two\n")
	s.awaitVersion(2)
}

func TestIntegrationRunBuildsOnceForEachSave(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	builds := filepath.Join(t.TempDir(), "builds")
	s := startRun(t, map[string]string{
		"covey.yaml": "build: mkdir -p out && date +%N > out/stamp && cp src out/f && echo build >> " + builds + "\ncode: out\n",
		"src":        "#!/bin/sh\necho one\n",
	})
	s.awaitResponse("one\n")
	s.save("src", "#!/bin/sh\necho two\n")
	s.awaitResponse("two\n")
	s.save("src", "#!/bin/sh\necho three\n")
	s.awaitResponse("three\n")
	raw, err := os.ReadFile(builds)
	if err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(string(raw), "build"); n != 3 {
		t.Errorf("%d builds\n%s", n, s.stderr)
	}
}

func TestIntegrationRunShowsCallsAndLogs(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := startRun(t, map[string]string{"f": "#!/bin/sh\necho noted >&2\nread x && [ $x = good ] && echo fine\n"})
	if status, got := s.call("good\n"); status != http.StatusOK || got != "fine\n" {
		t.Errorf("got %d %q", status, got)
	}
	if status, got := s.call("bad\n"); status != http.StatusInternalServerError || !strings.Contains(got, `"function_error"`) {
		t.Errorf("got %d %q", status, got)
	}
	s.awaitStderr("err   noted")
	s.awaitStderr("call  POST / 200, 5 B, ")
	s.awaitStderr("call  POST / 500, ")
	s.awaitStderr("ExitCode: exit status 1")
}

func TestIntegrationRunServesASiteAtItsRoot(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := startRunAs(t, "static", map[string]string{"index.html": "front", "site.css": "style"})
	for path, want := range map[string]string{"/": "front", "/site.css": "style"} {
		response, err := http.Get(s.url + path)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(response.Body)
		if err := errors.Join(err, response.Body.Close()); err != nil || string(body) != want {
			t.Errorf("GET %s: %q, %v; want %q", path, body, err, want)
		}
	}
}
