package command

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/runtime/container"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/testenv"
)

func TestCommandsThatNeedAShell(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]bool{
		`./migrate && ./serve`:           true,
		`cd web; npm start`:              true,
		`NODE_ENV=production npm start`:  true,
		`exec gunicorn app:app`:          true,
		`./serve 2>&1`:                   true,
		`sh -c './migrate && ./serve'`:   false,
		`nginx -g "daemon off; pid p;"`:  false,
		`./serve --db=pg://h?a=1&b=2 -v`: false,
		`gunicorn app:create() \; -w 2`:  false,
	} {
		if got := needsShell(command); got != want {
			t.Errorf("%s: got %v", command, got)
		}
	}
}

func TestJavaLearnsTheMemoryLimit(t *testing.T) {
	t.Parallel()
	const name = "JAVA_TOOL_OPTIONS"
	for want, env := range map[string][]frame.Attribute{"-XX:MaxRAM=268435456 ": nil, "-Xmx1g": {{Name: name, Value: "-Xmx1g"}}} {
		setup := new(runtimesdk.Setup)
		setup.Memory, setup.Env = 256<<20, env
		setServerEnv(setup, "80")
		if got := setup.Env.Get(name); !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// These arguments make the test binary the http runtime, or its server.
const argWebRuntime, argWebServer = "web-runtime", "web-server"

// serveWeb passes its third health check, and reports how many it had when it gets SIGTERM.
func serveWeb() {
	var checks atomic.Int32
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	go func() {
		panic(http.ListenAndServe("127.0.0.1:"+os.Getenv(envPort), http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Host != "shop.test" || r.URL.Path != "/health" || checks.Add(1) < 3 {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
		})))
	}()
	<-stop
	fmt.Fprintf(os.Stderr, "SIGTERM after %d checks\n", checks.Load())
	os.Exit(0)
}

func TestServerIsReadyWhenHealthyAndStopsGracefully(t *testing.T) {
	t.Parallel()
	local, remote, err := plugins.Pair()
	if err != nil {
		t.Fatal(err)
	}
	defer remote.Close()
	conn := plugins.NewConn(local, plugins.ConnConfig{})
	defer conn.Close()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	var output bytes.Buffer
	cmd := exec.CommandContext(ctx, os.Args[0], argWebRuntime)
	cmd.Dir, cmd.Env = t.TempDir(), []string{"TMPDIR=.", plugins.SocketDirKey + "=.", "COVEY_PLUGIN=1"}
	cmd.ExtraFiles, cmd.Stderr, cmd.WaitDelay = []*os.File{remote}, &output, testenv.Timeout
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	_, port, _ := net.SplitHostPort(loopback.Address(t))
	err = conn.Setup(&plugins.Setup{
		Code: cmd.Dir, Handler: os.Args[0] + " " + argWebServer, Concurrency: 1, Timeout: time.Minute,
		Env: plugins.Attributes{container.Server{Health: "/health", Host: "shop.test"}.Variable(), {Name: envPort, Value: port}},
	})
	if err == nil {
		_, err = conn.Ready(ctx)
	}
	if err := errors.Join(err, conn.Drain(), cmd.Wait()); err != nil || !strings.Contains(output.String(), "SIGTERM after 3 checks") {
		t.Errorf("the instance ended with %v and wrote:\n%s", err, &output)
	}
}

func TestASlowStartGivesEachReasonOnce(t *testing.T) {
	t.Parallel()
	var output strings.Builder
	log := waitLog{output: &output}
	for _, reason := range []struct {
		text     string
		from, to time.Duration
	}{{"it is early", 0, 2}, {"no port", 3, 30}, {"unhealthy", 31, 300}} {
		for second := reason.from; second <= reason.to; second++ {
			log.explain(second*time.Second, errors.New(reason.text))
		}
	}
	if want := "covey: still waiting, because no port\ncovey: still waiting, because unhealthy\n"; output.String() != want {
		t.Errorf("got:\n%s", &output)
	}
}
