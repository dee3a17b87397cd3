package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/test/testenv"
)

// This file runs the clients of the conformance suite. Each has a driver, which performs steps with its SDK.

// step is one use of an SDK, with Python's names and with times in seconds. On is empty for the SDK's own
// functions, or else what has the method Op: a group, a table or another source with a Name, or "select" with Options.
type step struct {
	N       int    `json:"n"`
	On      string `json:"on,omitempty"`
	Name    string `json:"name,omitempty"`
	Op      string `json:"op"`
	Args    []any  `json:"args"`
	Options fields `json:"options,omitempty"`
}

// outcome is what a step has returned or raised.
type outcome struct {
	N     int             `json:"n"`
	Value json.RawMessage `json:"value"`
	Error *stepError      `json:"error"`
}

type stepError struct {
	Type, Message string
	Platform      bool
	IDs           []string
	NotStarted    bool
	RetryID       string
}

// driver performs a step. It is safe for concurrent use.
type driver func(ctx context.Context, s step) outcome

func driverFailed(err error) outcome {
	return outcome{Error: &stepError{Type: "DriverFailed", Message: err.Error()}}
}

// sdks is a folder with the drivers, and copies of the SDKs that they import.
type sdks struct {
	dir, aiohttp string
}

// prepareSDKs also compiles the TypeScript driver, with its types checked.
func prepareSDKs(t *testing.T) sdks {
	t.Helper()
	s := sdks{dir: t.TempDir(), aiohttp: testenv.Dependency(t, "client-python")}
	tools := testenv.Dependency(t, "typescript") + "/node_modules"
	check(t, os.CopyFS(s.dir, os.DirFS("testdata/clients")))
	check(t, os.CopyFS(s.dir+"/python/covey", os.DirFS("../../plugins/sdk/python/covey")))
	check(t, os.CopyFS(s.dir+"/node/node_modules/covey", os.DirFS("../../plugins/sdk/node/covey")))
	_, err := run(testenv.Program(t, "node"), tools+"/typescript/bin/tsc", "--strict", "--skipLibCheck", "--target", "es2022", "--module", "node16",
		"--typeRoots", tools+"/@types", "--types", "node", s.dir+"/node/driver.ts")
	check(t, err)
	return s
}

// start runs the driver of a client outside a function, with only the given variables, until the test ends.
func (s sdks) start(t *testing.T, name string, env ...string) driver {
	t.Helper()
	python := []string{"/usr/bin/python3", "-B", "-S", "-W", "error::ResourceWarning", s.dir + "/python/driver.py"}
	script := []string{testenv.Program(t, "node"), s.dir + "/node/driver.js"}
	if name == "go" {
		return goDriver(t, env)
	}
	args := map[string][]string{
		"python": slices.Concat(python, []string{"blocking"}), "python-async": slices.Concat(python, []string{"async"}),
		"python-copy": slices.Concat(python, []string{"blocking"}), "python-fake": slices.Concat(python, []string{"fake"}),
		"typescript": slices.Concat(script, []string{"cluster"}), "typescript-fake": slices.Concat(script, []string{"fake"}),
	}[name]
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = append([]string{"HOME=" + filepath.Join(s.dir, "nobody")}, env...)
	if name != "python-copy" { // that is the SDK as `covey function sdk` writes it, without its dependency
		cmd.Env = append(cmd.Env, "PYTHONPATH="+s.aiohttp)
	}
	return startDriver(t, cmd)
}

// startDriver talks to a program that reads steps and writes their outcomes, as lines of JSON in any order.
func startDriver(t *testing.T, cmd *exec.Cmd) driver {
	t.Helper()
	in, err := cmd.StdinPipe()
	check(t, err)
	out, err := cmd.StdoutPipe()
	check(t, err)
	cmd.Stderr = t.Output()
	check(t, startProcess(cmd))
	var (
		mu      sync.Mutex
		last    int // guarded by mu, as is writing
		waiting sync.Map
		reading sync.WaitGroup
	)
	exited := make(chan struct{})
	reading.Go(func() {
		defer close(exited)
		for lines := json.NewDecoder(out); ; {
			var o outcome
			if lines.Decode(&o) != nil {
				return
			}
			if answer, ok := waiting.LoadAndDelete(o.N); ok {
				answer.(chan outcome) <- o
			}
		}
	})
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		reading.Wait()
		_ = cmd.Wait()
	})
	return func(ctx context.Context, s step) outcome {
		answer := make(chan outcome, 1)
		mu.Lock()
		last++
		s.N = last
		waiting.Store(s.N, answer)
		err := json.NewEncoder(in).Encode(s)
		mu.Unlock()
		if err != nil {
			return driverFailed(err)
		}
		select {
		case o := <-answer:
			return o
		case <-exited:
			return driverFailed(io.ErrUnexpectedEOF)
		case <-ctx.Done():
			return driverFailed(ctx.Err())
		}
	}
}

// insideDriver performs each step in a call of a function.
func insideDriver(cl *client.Client, function string) driver {
	return func(ctx context.Context, s step) (o outcome) {
		body, _ := json.Marshal(s) // a step is plain data
		reply, err := cl.Invoke(ctx, &client.Call{Function: function, Body: body})
		if err == nil {
			err = json.Unmarshal(reply.Body, &o)
		}
		if err != nil {
			return driverFailed(err)
		}
		return o
	}
}

// sdkUser checks the outcomes of one client's steps. Its names for groups and keys are its own, so that all share a cluster.
type sdkUser struct {
	t      *testing.T
	driver driver
}

func (u sdkUser) own(name string) string { return u.t.Name() + " " + name }

// is reports whether the test's name, and so the client's, contains a text.
func (u sdkUser) is(text string) bool { return strings.Contains(u.t.Name(), text) }

func (u sdkUser) try(s step) outcome {
	ctx, cancel := context.WithTimeout(u.t.Context(), 3*testenv.Timeout)
	defer cancel()
	return u.driver(ctx, s)
}

// must performs a step that must succeed, and returns its value.
func must[T any](u sdkUser, s step) (value T) {
	u.t.Helper()
	o := u.try(s)
	if o.Error != nil {
		u.t.Fatalf("%.300v: %+v", fmt.Sprint(s), o.Error)
	}
	if err := json.Unmarshal(o.Value, &value); err != nil {
		u.t.Fatalf("%.300v: %v", fmt.Sprint(s), errors.Join(err, fmt.Errorf("in %.300s", o.Value)))
	}
	return value
}

// want compares a step's value with want. Of an object, it compares the fields that want has.
func (u sdkUser) want(s step, want any) {
	u.t.Helper()
	got := must[any](u, s)
	if all, isObject := got.(fields); isObject {
		some, _ := want.(fields)
		for name := range all {
			if _, wanted := some[name]; !wanted {
				delete(all, name)
			}
		}
	}
	gotText, _ := json.Marshal(got)
	wantText, _ := json.Marshal(want)
	if string(gotText) != string(wantText) {
		u.t.Errorf("%.300v: got %.300s, want %.300s", fmt.Sprint(s), gotText, wantText)
	}
}

// fails performs a step that must raise an error of a type.
func (u sdkUser) fails(s step, errorType string) *stepError {
	u.t.Helper()
	o := u.try(s)
	if o.Error == nil || o.Error.Type != errorType {
		u.t.Errorf("%.300v: got %.300s and %+v, want %s", fmt.Sprint(s), o.Value, o.Error, errorType)
		return new(stepError)
	}
	return o.Error
}

// op is a step that calls one of the SDK's functions.
func op(name string, args ...any) step { return step{Op: name, Args: append([]any{}, args...)} }

func (s step) on(kind, name string) step {
	s.On = kind
	s.Name = name
	return s
}

func (s step) with(options fields) step {
	s.Options = options
	return s
}
