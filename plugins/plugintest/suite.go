package plugintest

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/plugintest/program"
	"github.com/covey-dev/covey/test/testenv"
	"github.com/google/go-cmp/cmp"
)

const (
	// waitTimeout bounds every wait in a case.
	waitTimeout = time.Minute
	// largeBody is the body size that every host must accept in both directions.
	largeBody = 6 << 20
	// concurrentCalls is the concurrency that every instance must support.
	concurrentCalls = 64
)

// testCase checks one guarantee.
type testCase struct {
	name  string
	needs Capability // "" if any host can run it
	run   func(t *testing.T, target Target)
}

// cases returns the suite.
func cases() []testCase {
	return []testCase{
		{"echo", "", testEcho},
		{"context", "", testContext},
		{"typed error", "", testTypedError},
		{"panic", "", testPanic},
		{"exit mid-call", "", testExit},
		{"init failure", "", testInitFailure},
		{"init exit", "", testInitExit},
		{"timeout", "", testTimeout},
		{"cancellation", PropagatesCancellation, testCancellation},
		{"large input", "", testLargeInput},
		{"large output", "", testLargeOutput},
		{"too large output", "", testTooLargeOutput},
		{"streamed output", Streams, testStream},
		{"failing stream", Streams, testFailingStream},
		{"concurrent calls", "", testConcurrent},
		{"logs by request id", "", testLogs},
		{"environment", "", testEnvironment},
		{"host call", ServesHostCalls, testHostCall},
		{"failing host call", ServesHostCalls, testFailingHostCall},
		{"memory limit", EnforcesMemory, testMemory},
	}
}

// Run runs every case that applies to the target as a subtest of t.
func Run(t *testing.T, target Target) {
	all := append(cases(), platformCases()...)
	if target.LargePayloads {
		all = append(all, testCase{"input file", "", testInputFile}, testCase{"unlimited output", "", testUnlimitedOutput})
	}
	for _, c := range all {
		if target.lacks(c.needs) {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.run(t, target)
		})
	}
}

// lacks reports whether the host lacks c. Every host has the empty capability.
func (t Target) lacks(c Capability) bool { return c != "" && slices.Contains(t.Lacks, c) }

// requestID returns a unique id for a case's nth call. Logs are looked up by id.
func requestID(t *testing.T, n int) string {
	return fmt.Sprintf("%s-%d", strings.ReplaceAll(t.Name(), "/", "-"), n)
}

// invoke runs one operation and returns the whole output.
func invoke(t *testing.T, f Function, id string, in program.Input) ([]byte, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	return invokeContext(ctx, f, id, in)
}

func invokeContext(ctx context.Context, f Function, id string, in program.Input) ([]byte, error) {
	body, err := json.Marshal(in)
	if err != nil {
		return nil, fmt.Errorf("encode input: %w", err)
	}
	return send(ctx, f, id, &plugins.Call{Body: body})
}

// send completes a call, runs it and returns the whole output.
func send(ctx context.Context, f Function, id string, call *plugins.Call) ([]byte, error) {
	call.RequestID = id
	call.Attempt = 1
	call.App = "default"
	call.Function = "conformance"
	call.Version = 1
	reply, err := f.Invoke(ctx, call)
	if err != nil {
		return nil, err
	}
	defer reply.Release()
	if reply.Stream == nil {
		return slices.Clone(reply.Body), nil
	}
	defer reply.Stream.Close()
	return io.ReadAll(reply.Stream)
}

// mustInvoke is invoke for a call that must succeed.
func mustInvoke(t *testing.T, f Function, n int, in program.Input) program.Output {
	t.Helper()
	body, err := invoke(t, f, requestID(t, n), in)
	if err != nil {
		t.Fatalf("%s: %v", in.Op, err)
	}
	var out program.Output
	if err := json.Unmarshal(body, &out); err != nil {
		t.Fatalf("%s: output %.100q: %v", in.Op, body, err)
	}
	return out
}

// mustWorkAgain checks that the function still serves calls.
func mustWorkAgain(t *testing.T, f Function) {
	t.Helper()
	if got := mustInvoke(t, f, 1000, program.Input{Op: program.OpEcho, Data: "still here"}); got.Data != "still here" {
		t.Errorf("afterwards: got %q", got.Data)
	}
}

func testEcho(t *testing.T, target Target) {
	f := target.Start(t, Options{})
	for i, data := range []string{"hello", "", "null\x00byte and ünïcode \U0001F426", strings.Repeat("x", 100_000)} {
		if got := mustInvoke(t, f, i, program.Input{Op: program.OpEcho, Data: data}); got.Data != data {
			t.Errorf("echo of %.20q: got %.20q", data, got.Data)
		}
	}
}

func testContext(t *testing.T, target Target) {
	f := target.Start(t, Options{})
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	call := &plugins.Call{Body: []byte(`{"op":"context"}`)}
	call.RequestID = requestID(t, 0)
	call.Attempt = 3
	call.App = "default"
	call.Function = "conformance"
	call.Version = 1
	call.Node = "node-7"
	call.Trace = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
	call.ContentType = "application/json"
	call.Attributes = plugins.Attributes{{Name: "http.method", Value: "PUT"}}
	reply, err := f.Invoke(ctx, call)
	if err != nil {
		t.Fatal(err)
	}
	defer reply.Release()
	var got program.Seen
	if err := json.Unmarshal(reply.Body, &got); err != nil {
		t.Fatalf("output %.100q: %v", reply.Body, err)
	}
	if got.RemainingMS <= 0 || got.RemainingMS > waitTimeout.Milliseconds() {
		t.Errorf("remaining time of %d ms, want up to %v", got.RemainingMS, waitTimeout)
	}
	want := program.Seen{
		RequestID: call.RequestID, App: "default", Function: "conformance", Version: 1, Attempt: 3, Node: "node-7",
		Trace: call.Trace, ContentType: "application/json", Attributes: map[string]string{"http.method": "PUT"},
		RemainingMS: got.RemainingMS,
	}
	if target.lacks(ProvidesFullContext) {
		want.Attempt = 0
		want.Node = ""
		want.ContentType = ""
		want.Attributes = nil
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("the handler saw (-want +got):\n%s", diff)
	}
}

func testTypedError(t *testing.T, target Target) {
	f := target.Start(t, Options{})
	_, err := invoke(t, f, requestID(t, 0), program.Input{Op: program.OpError, Type: "NotFound", Data: "no such bird"})
	var function *plugins.FunctionError
	if !errors.As(err, &function) {
		t.Fatalf("got %v, want a *FunctionError", err)
	}
	unhandled := function.Unhandled && !target.lacks(DistinguishesHandledErrors)
	if function.Type != "NotFound" || function.Message != "no such bird" || unhandled {
		t.Errorf("got %+v", function)
	}
	mustWorkAgain(t, f)
	_, err = invoke(t, f, requestID(t, 1), program.Input{Op: program.OpError, Type: plugins.TypeCrowded, Data: "forged"})
	if !errors.As(err, &function) || function.Type == plugins.TypeCrowded {
		t.Errorf("got %v, want a type that is not the node's", err)
	}
}

func testPanic(t *testing.T, target Target) {
	f := target.Start(t, Options{})
	_, err := invoke(t, f, requestID(t, 0), program.Input{Op: program.OpPanic, Data: "fell off the perch"})
	var function *plugins.FunctionError
	if !errors.As(err, &function) {
		t.Fatalf("got %v, want a *FunctionError", err)
	}
	explained := strings.Contains(function.Message, "fell off the perch") && function.Stack != ""
	if !function.Unhandled || !explained && !target.lacks(ExplainsFailures) {
		t.Errorf("got %+v, want an unhandled error with message and stack", function)
	}
	mustWorkAgain(t, f)
}

func testExit(t *testing.T, target Target) {
	f := target.Start(t, Options{})
	_, err := invoke(t, f, requestID(t, 0), program.Input{Op: program.OpExit, N: 3})
	var exit *plugins.ExitError
	var function *plugins.FunctionError
	switch {
	case errors.As(err, &exit):
	case errors.As(err, &function):
		// With a process per call, the instance survives. The error must include the
		// exit status.
		if !function.Unhandled || !strings.Contains(function.Message, "3") {
			t.Errorf("got %+v, want an unhandled error that names the exit status", function)
		}
	default:
		t.Fatalf("got %v, want an *ExitError or a *FunctionError", err)
	}
	if errors.Is(err, plugins.ErrNotStarted) {
		t.Errorf("%v claims that the call did not start", err)
	}
	mustWorkAgain(t, f)
}

func testInitFailure(t *testing.T, target Target) {
	for _, mode := range []string{program.InitError, program.InitPanic} {
		f := target.Start(t, Options{Env: map[string]string{program.EnvInit: mode}})
		_, err := invoke(t, f, requestID(t, 0), program.Input{Op: program.OpEcho})
		var failed *plugins.InitError
		if !errors.As(err, &failed) {
			t.Fatalf("%s: got %v, want an *InitError", mode, err)
		}
		if !errors.Is(err, plugins.ErrNotStarted) {
			t.Errorf("%s: %v does not say that the call did not start", mode, err)
		}
		if !strings.Contains(failed.Message, "no nest") && !target.lacks(ExplainsFailures) {
			t.Errorf("%s: got %+v", mode, failed)
		}
	}
}

func testInitExit(t *testing.T, target Target) {
	f := target.Start(t, Options{Env: map[string]string{program.EnvInit: program.InitExit}})
	_, err := invoke(t, f, requestID(t, 0), program.Input{Op: program.OpEcho})
	if !errors.Is(err, plugins.ErrNotStarted) {
		t.Errorf("got %v, want ErrNotStarted", err)
	}
}

func testTimeout(t *testing.T, target Target) {
	f := target.Start(t, Options{})
	// On a busy machine, a short timeout can pass before the call is sent.
	err := plugins.ErrNotStarted
	for n, limit := 0, 100*time.Millisecond; errors.Is(err, plugins.ErrNotStarted) && limit < waitTimeout; n, limit = n+2, 4*limit {
		mustInvoke(t, f, n, program.Input{Op: program.OpEcho}) // Keep the cold start out of the timeout below.
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		_, err = invokeContext(ctx, f, requestID(t, n+1), program.Input{Op: program.OpHang})
		cancel()
	}
	if err == nil || errors.Is(err, plugins.ErrNotStarted) {
		t.Fatalf("got %v, want an error other than ErrNotStarted", err)
	}
	var function *plugins.FunctionError
	if errors.As(err, &function) {
		t.Errorf("got %v, want an error other than *FunctionError", err)
	}
	mustWorkAgain(t, f)
}

func testCancellation(t *testing.T, target Target) {
	// Use a concurrency of 2, so that a host cannot pass by killing the instance.
	f := target.Start(t, Options{Concurrency: 2})
	mustInvoke(t, f, 0, program.Input{Op: program.OpEcho})
	n := 0
	invokeNext := func(ctx context.Context, op string) (program.Output, error) {
		n++
		var out program.Output
		body, err := invokeContext(ctx, f, requestID(t, n), program.Input{Op: op})
		if err == nil {
			err = json.Unmarshal(body, &out)
		}
		return out, err
	}
	// A handler may miss a cancellation that arrives before it starts. That timing
	// depends on the machine, so retry with longer delays.
	for delay := 50 * time.Millisecond; delay < waitTimeout; delay *= 4 {
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		time.AfterFunc(delay, cancel)
		if _, err := invokeNext(ctx, program.OpWait); !errors.Is(err, context.Canceled) {
			t.Fatalf("got %v, want context.Canceled", err)
		}
		for range 20 {
			got, err := invokeNext(t.Context(), program.OpCancelled)
			if err != nil {
				t.Fatal(err)
			}
			if got.N > 0 {
				return
			}
			<-time.After(50 * time.Millisecond)
		}
	}
	t.Error("the handler saw no cancellation")
}

func testLargeInput(t *testing.T, target Target) {
	f := target.Start(t, Options{})
	frame := len(`{"op":"hash","data":""}`)
	data := strings.Repeat("0123456789abcdef", largeBody/16)[:largeBody-frame]
	got := mustInvoke(t, f, 0, program.Input{Op: program.OpHash, Data: data})
	sum := sha256.Sum256([]byte(data))
	if want := (program.Output{N: len(data), Data: hex.EncodeToString(sum[:])}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func testLargeOutput(t *testing.T, target Target) {
	f := target.Start(t, Options{})
	body, err := invoke(t, f, requestID(t, 0), program.Input{Op: program.OpProduce, N: largeBody})
	if err != nil {
		t.Fatal(err)
	}
	if len(body) != largeBody {
		t.Errorf("got %d bytes, want %d", len(body), largeBody)
	}
}

func testTooLargeOutput(t *testing.T, target Target) {
	f := target.Start(t, Options{})
	_, err := invoke(t, f, requestID(t, 0), program.Input{Op: program.OpProduce, N: largeBody + 1})
	var function *plugins.FunctionError
	if !errors.As(err, &function) || function.Type != "ResponseTooLarge" {
		t.Errorf("got %v, want a *FunctionError of type ResponseTooLarge", err)
	}
	mustWorkAgain(t, f)
}

// lines returns the expected output of OpStream.
func lines(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "line %0200d\n", i)
	}
	return b.String()
}

func testStream(t *testing.T, target Target) {
	f := target.Start(t, Options{Env: map[string]string{program.EnvStream: "1"}})
	// The first stream needs no extra credit. The second exceeds the window and
	// exercises flow control.
	for i, n := range []int{1, 7000} {
		body, err := invoke(t, f, requestID(t, i), program.Input{Op: program.OpStream, N: n})
		if err != nil {
			t.Fatal(err)
		}
		if want := lines(n); string(body) != want {
			t.Errorf("%d lines: got %d bytes, want %d", n, len(body), len(want))
		}
	}
}

func testFailingStream(t *testing.T, target Target) {
	f := target.Start(t, Options{Env: map[string]string{program.EnvStream: "1"}})
	_, err := invoke(t, f, requestID(t, 0), program.Input{Op: program.OpStream, N: 10, Type: "Torn", Data: "the paper ended"})
	var function *plugins.FunctionError
	if !errors.As(err, &function) || function.Type != "Torn" {
		t.Errorf("got %v, want a *FunctionError of type Torn", err)
	}
}

func testConcurrent(t *testing.T, target Target) {
	f := target.Start(t, Options{Concurrency: concurrentCalls})
	mustInvoke(t, f, 0, program.Input{Op: program.OpEcho})
	var wg sync.WaitGroup
	for i := range concurrentCalls {
		wg.Go(func() {
			if _, err := invoke(t, f, requestID(t, i+1), program.Input{Op: program.OpMeet, N: concurrentCalls}); err != nil {
				t.Errorf("call %d: %v", i, err)
			}
			// Concurrent calls must not see each other's metadata.
			id := requestID(t, concurrentCalls+i+1)
			got := program.Seen{}
			body, err := invoke(t, f, id, program.Input{Op: program.OpContext})
			if err == nil {
				err = json.Unmarshal(body, &got)
			}
			if err != nil || got.RequestID != id {
				t.Errorf("call %s saw request id %q: %v", id, got.RequestID, err)
			}
		})
	}
	wg.Wait()
}

func testLogs(t *testing.T, target Target) {
	f := target.Start(t, Options{})
	for i := range 2 {
		mustInvoke(t, f, i, program.Input{Op: program.OpLog, Data: fmt.Sprintf("egg %d\nwith a second line", i)})
	}
	for i := range 2 {
		testenv.Poll(t, func() error {
			got, err := f.Logs(requestID(t, i))
			if err != nil {
				return err
			}
			want := fmt.Sprintf("egg %d\nwith a second line", i)
			if !slices.ContainsFunc(got, func(l plugins.LogLine) bool { return l.Message == want && l.Level == "info" }) {
				return fmt.Errorf("the lines of call %d are %+v, want %q among them", i, got, want)
			}
			if slices.ContainsFunc(got, func(l plugins.LogLine) bool { return strings.HasPrefix(l.Message, fmt.Sprint("egg ", 1-i)) }) {
				t.Errorf("the log of call %d contains another call's line: %+v", i, got)
			}
			return nil
		})
	}
}

func testEnvironment(t *testing.T, target Target) {
	f := target.Start(t, Options{Env: map[string]string{"NEST": "twigs = moss"}})
	if got := mustInvoke(t, f, 0, program.Input{Op: program.OpEnv, Data: "NEST"}); got.Data != "twigs = moss" {
		t.Errorf("got %q", got.Data)
	}
}

func testHostCall(t *testing.T, target Target) {
	id := requestID(t, 0)
	var calls atomic.Int64
	f := target.Start(t, Options{Host: func(_ context.Context, call *plugins.HostCall) (*plugins.HostReply, error) {
		calls.Add(1)
		if call.Op != plugins.OpInvoke || call.Target != "other:live" || call.RequestID != id {
			return nil, fmt.Errorf("unexpected host call %+v", call.HostRequest)
		}
		return &plugins.HostReply{Body: []byte("answer to " + string(call.Body))}, nil
	}})
	if got := mustInvoke(t, f, 0, program.Input{Op: program.OpInvoke, Type: "other:live", Data: "question"}); got.Data != "answer to question" {
		t.Errorf("got %q", got.Data)
	}
	if got := calls.Load(); got != 1 {
		t.Errorf("the host saw %d calls, want 1", got)
	}
}

func testFailingHostCall(t *testing.T, target Target) {
	f := target.Start(t, Options{Host: func(context.Context, *plugins.HostCall) (*plugins.HostReply, error) {
		return nil, &plugins.FunctionError{Type: "NotFound", Message: "no such worm"}
	}})
	_, err := invoke(t, f, requestID(t, 0), program.Input{Op: program.OpInvoke, Type: "other", Data: "question"})
	var function *plugins.FunctionError
	if !errors.As(err, &function) || function.Type != "NotFound" {
		t.Errorf("got %v, want the other function's error", err)
	}
}

func testMemory(t *testing.T, target Target) {
	f := target.Start(t, Options{Memory: 64 << 20})
	if got := mustInvoke(t, f, 0, program.Input{Op: program.OpAllocate, N: 8 << 20}); got.N != 8<<20 {
		t.Errorf("got %+v", got)
	}
	calls := 1
	if target.PollsMemory { // one call may end between two polls
		calls = 20
	}
	for i := range calls {
		if _, err := invoke(t, f, requestID(t, 1+i), program.Input{Op: program.OpAllocate, N: 512 << 20}); err != nil {
			mustWorkAgain(t, f)
			return
		}
	}
	t.Fatalf("an instance limited to 64 MiB allocated 512 MiB in each of %d calls", calls)
}
