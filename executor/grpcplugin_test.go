//go:build linux && (amd64 || arm64)

package executor

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/covey-dev/covey/executor/logs"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/test/testenv"
)

// The hostile plugin hangs for a day, so a test that finishes proves that the node did not
// wait for it. TestMain checks that no goroutine is left.
const hostilePlugin = "hostile-plugin"

// pluginRig runs the hostile plugin in one of its modes.
type pluginRig struct {
	*Executor
	t    *testing.T
	spec *Spec
}

func newPluginRig(t *testing.T, mode string) *pluginRig {
	t.Helper()
	binary(t, hostilePlugin)
	box := newSandbox(t)
	t.Cleanup(func() {
		if left, err := os.ReadDir(box.TempDir()); err != nil || len(left) > 0 {
			t.Errorf("go-plugin left %v behind: %v", left, err)
		}
	})
	return &pluginRig{Executor: newReal(t, box, nil), t: t, spec: testSpec(func(s *Spec) {
		s.Digest, s.Memory, s.Timeout, s.StartTimeout = hostilePlugin, 256<<20, 10*time.Minute, testenv.Timeout
		s.Env = map[string]string{"MODE": mode, "VICTIM": victimSocket(t)}
	})}
}

// victimSocket listens outside any instance, and fails the test if the node connects.
func victimSocket(t *testing.T) string {
	dir, err := os.MkdirTemp("", "cv") // t.TempDir is too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("unix", filepath.Join(dir, "victim"))
	if err != nil {
		t.Fatal(err)
	}
	dialed := make(chan bool, 1)
	go func() {
		conn, err := listener.Accept()
		if dialed <- err == nil; err == nil {
			_ = conn.Close()
		}
	}()
	t.Cleanup(func() {
		_, _ = listener.Close(), os.RemoveAll(dir)
		if <-dialed {
			t.Error("the node dialed a socket outside the instance")
		}
	})
	return listener.Addr().String()
}

func (r *pluginRig) call(payload string) (string, error) {
	resp, err := r.Invoke(r.t.Context(), r.spec, request(payload))
	if err != nil {
		return "", err
	}
	defer resp.Release()
	return string(resp.Body), nil
}

func (r *pluginRig) mustCall(payload string) string {
	r.t.Helper()
	output, err := r.call(payload)
	if err != nil {
		r.t.Fatal(err)
	}
	return output
}

// awaitLog waits for lines of the form "stream/level/message". A line given twice must appear twice.
func (r *pluginRig) awaitLog(want ...string) {
	r.t.Helper()
	testenv.Poll(r.t, func() error {
		missing := slices.Clone(want)
		for line, err := range r.Logs(r.t.Context(), logs.Query{App: r.spec.App, Function: r.spec.Function}) {
			if err != nil {
				return err
			}
			if i := slices.Index(missing, line.Stream+"/"+line.Level+"/"+line.Message); i >= 0 {
				missing = slices.Delete(missing, i, i+1)
			}
		}
		if len(missing) > 0 {
			return fmt.Errorf("the log lacks %q", missing)
		}
		return nil
	})
}

func (r *pluginRig) awaitNoInstance() {
	r.t.Helper()
	testenv.Until(r.t, "the instance is gone", func() bool { return len(r.Instances()) == 0 })
}

func (r *pluginRig) pingOften(timeout time.Duration) {
	r.launch.(*processLauncher).health = health{interval: 10 * time.Millisecond, timeout: timeout}
}

const pingLine = "stderr///grpc.health.v1.Health/Check"

func TestPluginReceivesAndServesACall(t *testing.T) {
	t.Parallel()
	r := newPluginRig(t, "")
	r.pingOften(testenv.Timeout)
	if got := r.mustCall("describe"); got != "describe 1 true true" {
		t.Errorf("request id, attempt and deadlines are %q", got)
	}
	req := request("r")
	req.Body, req.ContentType = make([]byte, 6<<20), "image/png"
	req.Attributes = plugins.Attributes{{Name: "a", Value: "1"}, {Name: "a", Value: "\xff"}}
	resp, err := r.Invoke(t.Context(), r.spec, req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Release()
	if len(resp.Body) != 6<<20 || resp.ContentType != "image/png" || resp.Status != 201 || resp.Attributes.Get("a") != "1, \uFFFD" {
		t.Errorf("got %d bytes of %s, status %d, attributes %v", len(resp.Body), resp.ContentType, resp.Status, resp.Attributes)
	}
	if u := resp.Usage; u.Cold || u.MemoryPeak <= 0 {
		t.Errorf("usage is %+v", u)
	}
	testenv.Until(t, "a call reports the CPU time of the earlier ones", func() bool {
		later, err := r.Invoke(t.Context(), r.spec, request("r"))
		defer later.Release()
		return err == nil && later.Usage.CPU > 0
	})
}

func TestPluginOutputReachesTheLog(t *testing.T) {
	t.Parallel()
	r := newPluginRig(t, "")
	r.mustCall("log")
	r.awaitLog("stdout//half a line", "stderr/warn/as JSON", "stderr/error/as text", `stderr//{"@message":1}`, "stdout//to stdout", "stderr//to stderr")
}

func TestPluginShutsDownGracefullyWhenIdle(t *testing.T) {
	t.Parallel()
	r := newPluginRig(t, "")
	r.spec.IdleTTL = 50 * time.Millisecond
	// On an overloaded machine, an instance may miss its grace period.
	testenv.Until(t, "plugin.Serve returns", func() bool {
		r.mustCall("r")
		r.awaitNoInstance()
		return slices.Contains(logged(t, r.Executor, r.spec.Key, ""), "shut down")
	})
}

func TestPluginSeesNoneOfTheDaemonsEnvironment(t *testing.T) {
	t.Setenv("DAEMON_SECRET", "swordfish")
	if env := newPluginRig(t, "").mustCall("environment"); strings.Contains(env, "swordfish") || !strings.Contains(env, "COVEY_FUNCTION=hello") {
		t.Errorf("the environment is\n%s", env)
	}
}

func TestPluginFailuresAreTyped(t *testing.T) {
	t.Parallel()
	r := newPluginRig(t, "")
	for payload, want := range map[string]string{
		"error": "NoNest", "panic": "Panic", "many attributes": "Internal",
		"huge payload": "ResponseTooLarge", "huge platform call": "ResourceExhausted",
	} {
		_, err := r.call(payload)
		if got, ok := errors.AsType[*plugins.FunctionError](err); !ok || got.Type != want {
			t.Errorf("%s: got %v, want the type %s", payload, err, want)
		}
	}
	_, err := r.call("exit")
	if _, ok := errors.AsType[*Exit](err); !ok || errors.Is(err, plugins.ErrNotStarted) {
		t.Errorf("a crash gave %v", err)
	}
	r.mustCall("again")
}

func TestBadPluginHandshakeIsExplained(t *testing.T) {
	t.Parallel()
	const dir = "$" + plugins.SocketDirKey
	r := newPluginRig(t, "")
	for _, c := range []struct{ name, mode, line, want string }{
		{"wrong cookie", "cookie", "", "wrong magic cookie"},
		{"wrong version", "version", "", "protocol version 7"},
		{"net/rpc", "netrpc", "", "speaks net/rpc"},
		{"implied net/rpc", "handshake", "1|1|unix|$VICTIM", "speaks net/rpc"},
		{"gRPC with the version of frames", "handshake", "1|2|unix|$VICTIM|grpc", "protocol version 2"},
		{"frames with the version of gRPC", "handshake", "1|1|unix|$VICTIM|frames", "protocol version 1"},
		{"wrong core version", "handshake", "2|1|unix|$VICTIM|grpc", "core API version"},
		{"unknown protocol", "handshake", "1|1|unix|$VICTIM|smoke", "unsupported plugin protocol"},
		{"certificate", "handshake", "1|1|unix|$VICTIM|grpc|" + certificate(t), "TLS certificate"},
		{"TCP", "handshake", "1|1|tcp|127.0.0.1:1|grpc", "directly in " + dir},
		{"foreign socket", "handshake", "1|1|unix|$VICTIM|grpc", "directly in " + dir},
		{"abstract socket", "handshake", "1|1|unix|@victim|grpc", "directly in " + dir},
		{"parent directory", "handshake", "1|1|unix|" + dir + "/../../../../../../..$VICTIM|grpc", "directly in " + dir},
		{"symbolic link", "handshake", "1|1|unix|" + dir + "/s|grpc", "is a link"},
		{"linked directory", "handshake", "1|1|unix|" + dir + "/s/victim|grpc", "directly in " + dir},
	} {
		spec := *r.spec
		spec.Version++
		spec.Env = map[string]string{"MODE": c.mode, "LINE": c.line, "VICTIM": spec.Env["VICTIM"]}
		r.spec = &spec
		_, err := r.call("r")
		if failed, ok := errors.AsType[*StartError](err); !ok || !strings.Contains(failed.Reason, c.want) {
			t.Errorf("%s: got %v, want %q", c.name, err, c.want)
		}
	}
	r.awaitNoInstance()
}

// certificate returns a valid certificate as the handshake encodes it. go-plugin would panic on it.
func certificate(t *testing.T) string {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return base64.RawStdEncoding.EncodeToString(der)
}

func TestPluginThatNeverAcceptsFailsToStart(t *testing.T) {
	t.Parallel()
	r := newPluginRig(t, "deaf")
	r.spec.StartTimeout = time.Second
	_, err := r.call("r")
	if failed, ok := errors.AsType[*StartError](err); !ok || !strings.Contains(failed.Reason, "not ready within") {
		t.Errorf("got %v", err)
	}
}

func TestPluginNeedsNoHealthService(t *testing.T) {
	t.Parallel()
	r := newPluginRig(t, "bare")
	r.pingOften(testenv.Timeout)
	r.mustCall("r")
	r.awaitLog(pingLine, pingLine)
}

func TestPluginThatHangsIsKilled(t *testing.T) {
	t.Parallel()
	for name, provoke := range map[string]func(*pluginRig){
		"in a ping": func(r *pluginRig) {
			r.pingOften(10 * time.Millisecond)
			r.mustCall("r")
		},
		"in a ping and in shutdown": func(r *pluginRig) {
			r.pingOften(24 * time.Hour)
			r.mustCall("r")
			r.awaitLog(pingLine, "stderr//huge output rejected")
			if err := r.Drain(r.t.Context()); err != nil {
				r.t.Error(err)
			}
		},
		"in a call": func(r *pluginRig) {
			r.spec.Timeout = 100 * time.Millisecond
			if _, err := r.call("hang"); !errors.Is(err, plugins.ErrTimeout) {
				r.t.Errorf("got %v", err)
			}
		},
		"after a disconnect, at its timeout": func(r *pluginRig) {
			r.spec.Timeout = 5 * cancelGrace
			ctx, disconnect := context.WithCancel(r.t.Context())
			result := make(chan error, 1)
			go func() {
				_, err := r.Invoke(ctx, r.spec, request("hang"))
				result <- err
			}()
			r.awaitLog("stdout//hanging")
			disconnect()
			if err := <-result; !errors.Is(err, plugins.ErrTimeout) {
				r.t.Errorf("got %v", err)
			}
		},
		"in a canceled call": func(r *pluginRig) {
			ctx, cancel := context.WithCancel(r.t.Context())
			result := make(chan error, 1)
			go func() {
				event := request("hang")
				event.Event = &plugins.Event{Queue: "orders"}
				_, err := r.Invoke(ctx, r.spec, event)
				result <- err
			}()
			r.awaitLog("stdout//hanging")
			cancel()
			if err := <-result; !errors.Is(err, context.Canceled) {
				r.t.Errorf("got %v", err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newPluginRig(t, "hang")
			provoke(r)
			r.awaitNoInstance()
		})
	}
}

// The test is not parallel, because it measures the whole process.
func TestPluginThatFloodsCostsBoundedMemory(t *testing.T) {
	r := newPluginRig(t, "flood")
	r.pingOften(24 * time.Hour) // the plugin must stay alive while it is measured
	retained := func() int64 {
		runtime.GC()
		var stats runtime.MemStats
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	heap, goroutines := retained(), runtime.NumGoroutine()
	r.mustCall("answers after 16 MiB on each stream")
	r.mustCall("and while the flood goes on")
	if n := runtime.NumGoroutine() - goroutines; n > 100 {
		t.Errorf("the flood costs %d goroutines", n)
	}
	// Pause the flood, so that its garbage does not count.
	pid := r.Instances()[0].Pid
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "the flood retains less than 8 MiB", func() bool { return retained()-heap < 8<<20 })
	_ = syscall.Kill(pid, syscall.SIGCONT)
	if err := r.Drain(t.Context()); err != nil {
		t.Error(err)
	}
}
