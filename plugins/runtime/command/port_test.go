package command

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/plugins/runtime/container"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
	"github.com/covey-dev/covey/test/testenv"
)

func TestOnlyAPublicPortThatSpeaksHTTPIsGuessed(t *testing.T) {
	t.Parallel()
	web, secure := httptest.NewServer(http.NotFoundHandler()), httptest.NewTLSServer(http.NotFoundHandler())
	defer web.Close()
	defer secure.Close()
	database := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		conn, _, _ := http.NewResponseController(w).Hijack()
		_, _ = io.WriteString(conn, "-ERR unknown command\r\n")
		_ = conn.Close()
	}))
	defer database.Close()
	for _, c := range []struct {
		name, handler string
		server        *httptest.Server
		bound         string
		waited, want  bool
	}{
		{name: "a web server", server: web, bound: "0.0.0.0", waited: true, want: true},
		{name: "one that may be a helper that started first", server: web, bound: "0.0.0.0"},
		{name: "a private helper", server: web, bound: "127.0.0.1", waited: true},
		{name: "the command uses the port", handler: "serve $PORT", server: web, bound: "0.0.0.0", waited: true},
		{name: "a database", server: database, bound: "0.0.0.0", waited: true},
		{name: "HTTPS", server: secure, bound: "0.0.0.0", waited: true},
	} {
		setup, at := new(runtimesdk.Setup), netip.MustParseAddrPort(c.server.Listener.Addr().String())
		setup.Handler = c.handler
		search := newPortSearch(setup, nil, "8080", container.Server{OwnNetwork: true})
		if search.open = []netip.AddrPort{netip.AddrPortFrom(netip.MustParseAddr(c.bound), at.Port())}; c.waited {
			search.due[at] = time.Now()
		}
		if got, ok := search.guess(); ok != c.want || ok && got != at {
			t.Errorf("%s: got %v, %v", c.name, got, ok)
		}
	}
}

func TestServerIsFoundOnTheAddressThatItBinds(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc/net/tcp")
	}
	l, err := net.Listen("tcp", "127.0.0.9:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	_, port, _ := net.SplitHostPort(l.Addr().String())
	search := newPortSearch(new(runtimesdk.Setup), nil, port, container.Server{OwnNetwork: true})
	search.scan()
	// Another test may have the same port on 127.0.0.1.
	if at, err := search.wanted(); err != nil || !strings.HasSuffix(at.String(), ":"+port) {
		t.Errorf("got %v, %v, want %v", at, err, l.Addr())
	}
}

func TestServerThatBindsItsHostnameIsGuessed(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("needs all of 127.0.0.0/8")
	}
	l, err := net.Listen("tcp", "127.0.1.1:0")
	if err != nil {
		t.Fatal(err)
	}
	web := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.NotFoundHandler()}}
	web.Start()
	defer web.Close()
	at := netip.MustParseAddrPort(l.Addr().String())
	search := newPortSearch(new(runtimesdk.Setup), new(container.Config), "8080", container.Server{})
	search.open, search.due[at] = []netip.AddrPort{at}, time.Now()
	if got, _ := search.guess(); got != at {
		t.Errorf("got %v, want %v", got, at)
	}
}

func TestHealthcheckOfAnImageDecidesUnlessItIsOverridden(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		web  container.Server
		want string
	}{
		{container.Server{Check: []string{"sh", "-c", "true"}}, ""},
		{container.Server{Check: []string{"sh", "-c", "echo no database; exit 3"}}, `exit status 3, output "no database`},
		{container.Server{Check: []string{"sh", "-c", "yes | head -c 9999999 && exit 7"}}, `status 7, output "y\ny`},
		{container.Server{Check: []string{"sleep", "600"}, CheckTimeout: time.Millisecond}, "longer than its timeout"},
		{container.Server{Check: []string{"false"}, Health: "none"}, ""},
	} {
		s := &server{web: c.web, host: host{api: startAPI(), program: &executable{dir: "/"}}}
		if err := s.checkHealth(); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: got %v", c.web, err)
		}
	}
}

func TestOnlyConsecutiveFailuresMakeAServerUnhealthy(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		marker, err := os.Create(t.TempDir() + "/marker")
		if err != nil {
			t.Fatal(err)
		}
		defer marker.Close()
		const results = "--+----++" // of the checks
		var marked, log strings.Builder
		s := &server{dead: make(chan struct{})}
		s.watchHealth(func() error {
			info, _ := marker.Stat()
			if fmt.Fprint(&marked, info.Size()); marked.Len() == len(results) {
				close(s.dead)
			}
			return map[byte]error{'-': io.EOF}[results[marked.Len()-1]]
		}, &log, marker)
		if marked.String() != "000000110" || log.String() != "covey: the instance is unhealthy, because EOF\ncovey: the instance is healthy again\n" {
			t.Errorf("before each check, the marker had %s; the log is:\n%s", &marked, &log)
		}
	})
}

func TestOnlyATrialWaitsForTheServerToStayUp(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		for _, c := range []struct {
			trial, fails bool
			lives        time.Duration
		}{{true, true, trialTime / 2}, {true, false, 2 * trialTime}, {false, false, trialTime / 2}} {
			s := &server{web: container.Server{Trial: c.trial, StartTimeout: time.Minute}, process: new(process), dead: make(chan struct{})}
			time.AfterFunc(c.lives, func() { close(s.dead) })
			if err := s.settle(); (err != nil) != c.fails {
				t.Errorf("%+v: %v", c, err)
			}
		}
	})
}

func TestAHelperIsNotToldToTakeThePort(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ command, variable, want string }{
		{"uvicorn main:app", "UVICORN_PORT", "81"},
		{"sh -c 'migrate 2>&1 && flask run'", "FLASK_RUN_PORT", "81"},
		{"concurrently 'uvicorn main:app' 'next start'", "UVICORN_PORT", ""},
		{"./start.sh", "SERVER_PORT", "81"},
		{"./start.sh", "FLASK_RUN_PORT", ""},
		{"sh -c 'uvicorn main:app & next start'", "UVICORN_PORT", ""},
		{"sh -c 'java -jar api.jar & next start'", "SERVER_PORT", ""},
	} {
		setup := &runtimesdk.Setup{Handler: c.command}
		if setFrameworkPorts(setup, "81"); setup.Env.Get(c.variable) != c.want {
			t.Errorf("%s: got %v, want %s=%s", c.command, setup.Env, c.variable, c.want)
		}
	}
}
