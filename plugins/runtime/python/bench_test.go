package python_test

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/runtime/python"
)

// prewarmed is a process waiting for SETUP.
type prewarmed struct {
	cmd     *exec.Cmd
	session *frame.Session
	hello   chan struct{} // closed by the process's HELLO
	ready   chan struct{} // closed by its READY
	wg      sync.WaitGroup
}

// startPrewarmed starts the runtime in dir without waiting for it.
func startPrewarmed(tb testing.TB, dir string) *prewarmed {
	tb.Helper()
	local, remote, err := plugins.Pair()
	if err != nil {
		tb.Fatal(err)
	}
	defer remote.Close()
	command := python.Command(interpreter, dir)
	b := &prewarmed{cmd: exec.Command(command[0], command[1:]...), hello: make(chan struct{}), ready: make(chan struct{})}
	b.cmd.ExtraFiles = []*os.File{remote}
	b.cmd.Env = []string{"COVEY_PLUGIN=1", "PATH=/usr/bin:/bin"}
	b.cmd.Stderr = os.Stderr
	if err := b.cmd.Start(); err != nil {
		tb.Fatal(err)
	}
	b.session = frame.NewSession(local, frame.SessionConfig{Control: func(h frame.Header, _ []byte) error {
		switch h.Type {
		case frame.Hello:
			close(b.hello)
		case frame.Ready:
			close(b.ready)
		}
		return nil
	}})
	if err := b.session.Send(frame.Hello, &frame.Greeting{MinVersion: 1, MaxVersion: 1, Window: 1 << 20, MaxBody: 6 << 20}, nil); err != nil {
		tb.Fatal(err)
	}
	b.wg.Go(func() { _ = b.session.Run() })
	b.wg.Go(func() { _ = b.cmd.Wait() })
	return b
}

// stop stops the process.
func (b *prewarmed) stop() {
	_ = b.cmd.Process.Kill()
	_ = b.session.Close()
	b.wg.Wait()
}

// load sends SETUP for a handler in testdata/bench.
func (b *prewarmed) load(tb testing.TB, handler, cache string, concurrency int) {
	tb.Helper()
	code, err := filepath.Abs("testdata/bench")
	if err != nil {
		tb.Fatal(err)
	}
	setup := frame.Setup{Function: "bench", Handler: handler, Code: code, Cache: cache, Concurrency: uint32(concurrency)}
	if err := b.session.Send(frame.SetupFrame, nil, setup.AppendTo(nil)); err != nil {
		tb.Fatal(err)
	}
}

// call runs one small call.
func (b *prewarmed) call(tb testing.TB) {
	head := frame.Invoke{
		RequestID: "01JB4P1M3W6E0B1V9T7ZJX5YQK", Attempt: 1, Remaining: 30 * time.Second, App: "default", Function: "bench",
		Version: 1, Node: "1f0c5d2e-33f1-4a55-8f0e-0d5f3e9f1c11", ContentType: "application/json",
	}
	answer, err := b.session.Call(tb.Context(), frame.InvokeCall, &head, []byte(`{"name":"quail"}`))
	if err != nil {
		tb.Fatal(err)
	}
	if answer.Type != frame.ResultReply {
		tb.Fatalf("%s %q", answer.Type, answer.Body)
	}
	answer.Release()
}

// median reports the median measurement.
func median(b *testing.B, name string, took []time.Duration) {
	slices.Sort(took)
	b.ReportMetric(float64(took[len(took)/2].Nanoseconds())/1e6, name)
}

// BenchmarkPrewarmedStart measures from the start of a process to its HELLO, against the bare interpreter.
func BenchmarkPrewarmedStart(b *testing.B) {
	dir := install(b)
	var warm, bare []time.Duration
	for b.Loop() {
		began := time.Now()
		p := startPrewarmed(b, dir)
		<-p.hello
		warm = append(warm, time.Since(began))
		p.stop()
		began = time.Now()
		if err := exec.Command(interpreter, "-I", "-S", "-c", "pass").Run(); err != nil {
			b.Fatal(err)
		}
		bare = append(bare, time.Since(began))
	}
	median(b, "prewarmed-ms", warm)
	median(b, "bare-ms", bare)
}

// BenchmarkLoad measures the time from SETUP to READY, and to the response of a call
// sent with it.
func BenchmarkLoad(b *testing.B) {
	dir := install(b)
	for _, handler := range []string{"main.handler", "main.coroutine"} {
		for _, prepared := range []bool{false, true} {
			b.Run(fmt.Sprintf("%s/prepared=%v", handler, prepared), func(b *testing.B) {
				cache := ""
				if prepared {
					cache = prepare(b, dir, "testdata/bench")
				}
				var ready, answered, warm []time.Duration
				for b.Loop() {
					p := startPrewarmed(b, dir)
					<-p.hello
					began := time.Now()
					p.load(b, handler, cache, 1)
					p.call(b)
					answered = append(answered, time.Since(began))
					began = time.Now()
					p.call(b)
					warm = append(warm, time.Since(began))
					p.stop()
					p = startPrewarmed(b, dir)
					<-p.hello
					began = time.Now()
					p.load(b, handler, cache, 1)
					<-p.ready
					ready = append(ready, time.Since(began))
					p.stop()
				}
				median(b, "ready-ms", ready)
				median(b, "answer-ms", answered)
				median(b, "second-ms", warm)
			})
		}
	}
}

// BenchmarkCall measures warm calls, one after the other and 16 at a time.
func BenchmarkCall(b *testing.B) {
	dir := install(b)
	for _, handler := range []string{"main.handler", "main.echo", "main.coroutine"} {
		for _, callers := range []int{1, 16} {
			b.Run(fmt.Sprintf("%s/callers=%d", handler, callers), func(b *testing.B) {
				p := startPrewarmed(b, dir)
				defer p.stop()
				p.load(b, handler, "", callers)
				p.call(b)
				b.SetParallelism(callers)
				if callers == 1 {
					for b.Loop() {
						p.call(b)
					}
					return
				}
				b.ResetTimer()
				b.RunParallel(func(pb *testing.PB) {
					for pb.Next() {
						p.call(b)
					}
				})
			})
		}
	}
}

// BenchmarkMemory reports the average PSS of eight prewarmed processes, and of bare
// interpreters for comparison.
func BenchmarkMemory(b *testing.B) {
	dir := install(b)
	for b.Loop() {
		var warm, bare []*exec.Cmd
		for range 8 {
			p := startPrewarmed(b, dir)
			<-p.hello
			defer p.stop()
			warm = append(warm, p.cmd)
		}
		b.ReportMetric(pss(b, warm), "prewarmed-MB")
		for range 8 {
			cmd := exec.Command(interpreter, "-I", "-S", "-c", "print(flush=True); input()")
			in, err := cmd.StdinPipe()
			if err != nil {
				b.Fatal(err)
			}
			out, err := cmd.StdoutPipe()
			if err != nil {
				b.Fatal(err)
			}
			if err := cmd.Start(); err != nil {
				b.Fatal(err)
			}
			defer cmd.Wait()
			defer in.Close()
			if _, err := io.ReadFull(out, make([]byte, 1)); err != nil {
				b.Fatal(err)
			}
			bare = append(bare, cmd)
		}
		b.ReportMetric(pss(b, bare), "bare-MB")
	}
}

// pss is the average proportional set size in megabytes.
func pss(b *testing.B, processes []*exec.Cmd) float64 {
	sum := 0
	for _, p := range processes {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", p.Process.Pid))
		if err != nil {
			b.Skip(err)
		}
		for line := range strings.Lines(string(text)) {
			var kb int
			if _, err := fmt.Sscanf(line, "Pss: %d kB", &kb); err == nil {
				sum += kb
			}
		}
	}
	return float64(sum) / 1024 / float64(len(processes))
}

// prepare fills a cache directory for a test program, as a node does on deploy.
func prepare(tb testing.TB, dir, code string) string {
	tb.Helper()
	code, err := filepath.Abs(code)
	if err != nil {
		tb.Fatal(err)
	}
	cache := tb.TempDir()
	p := startPrewarmed(tb, dir)
	defer p.stop()
	setup := frame.Setup{Code: code, Cache: cache, Preparing: true}
	if err := p.session.Send(frame.SetupFrame, nil, setup.AppendTo(nil)); err != nil {
		tb.Fatal(err)
	}
	<-p.session.Done()
	select {
	case <-p.ready:
		tb.Error("a preparing process sent READY")
	default:
	}
	return cache
}
