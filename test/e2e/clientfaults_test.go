package e2e

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationClientsLoseNoCallToAKilledOrASilentNode(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := newClientCluster(t, 3)
	stop := make(chan struct{})
	stopLoad := sync.OnceFunc(func() { close(stop) })
	var work sync.WaitGroup
	defer work.Wait()
	defer stopLoad()
	var loads []*clientLoad
	for _, name := range outsideClients {
		l := &clientLoad{name: name, user: sdkUser{t, c.start(t, name, c.at()...)}}
		l.parked = l.user.submit(nil, fields{"delay": day})
		loads = append(loads, l)
		for range c.nodes { // the clients take turns among the nodes, so each fault hits a wait
			work.Go(func() { l.user.fails(op("wait", l.parked), "Cancelled") })
			work.Go(func() { l.submitUntil(stop) })
		}
	}
	goOn := func(what string) {
		t.Helper()
		for _, l := range loads {
			before := l.count.Load()
			testenv.Until(t, l.name+" goes on "+what, func() bool { return l.count.Load() >= before+30 })
		}
	}
	goOn("at first")
	killed := c.leader()
	killed.kill()
	goOn("without a node")
	killed.start("--runtimes", "python,nodejs")
	c.awaitHealthy(3, formTime)
	silent := c.leader()
	silent.pause()
	resume := sync.OnceFunc(silent.resume)
	defer resume()
	goOn("beside a silent node")
	for _, l := range loads {
		// A cancellation is not a submission, so it may fail while the cluster elects a leader.
		testenv.Until(t, "the parked call is cancelled", func() bool { return l.user.try(op("cancel", l.parked)).Error == nil })
	}
	stopLoad()
	work.Wait() // every submission and wait ends while the node is still silent
	resume()    // it now reads the requests that the clients have repeated elsewhere
	c.awaitHealthy(3, formTime)
	for _, l := range loads {
		l.verify()
	}
}

// clientLoad is one client's steady stream of submissions. Each call records its number and its ID in the table.
type clientLoad struct {
	name   string
	user   sdkUser
	parked string
	// last numbers the submissions, and count those that were accepted.
	last, count atomic.Int64
	accepted    sync.Map // the IDs, by number
}

func (l *clientLoad) submitUntil(stop <-chan struct{}) {
	pace := time.NewTicker(100 * time.Millisecond)
	defer pace.Stop()
	for {
		select {
		case <-stop:
			return
		case <-pace.C:
		}
		n := l.last.Add(1)
		payload, options := fields{"record": fmt.Sprint(l.name, "/", n)}, fields{"group": l.name}
		s := op("submit", "task", payload).with(options)
		if n%3 == 0 {
			s = op("submit_all", "task", []any{payload}).with(options)
		}
		switch o := l.user.try(s); {
		case o.Error == nil:
			l.accepted.Store(fmt.Sprint(n), strings.Trim(string(o.Value), `[]"`))
			l.count.Add(1)
		case o.Error.Type == "DriverFailed":
			l.user.t.Errorf("%s: %+v", l.name, o.Error)
			return
		default: // no node had a quorum; the call may or may not be stored
			l.user.t.Logf("%s: submission %d: %+v", l.name, n, o.Error)
		}
	}
}

func (l *clientLoad) verify() {
	t := l.user.t
	counts := must[struct{ Succeeded, Total int }](l.user, op("wait").on("group", l.name))
	ran := map[string]string{}
	for _, item := range must[[]struct{ Key string }](l.user, op("list", l.name+"/").on("table", "notes")) {
		n, id, _ := strings.Cut(strings.TrimPrefix(item.Key, l.name+"/"), "/")
		if first, twice := ran[n]; twice {
			t.Errorf("%s: submission %s has made the calls %s and %s", l.name, n, first, id)
		}
		ran[n] = id
	}
	for n, id := range l.accepted.Range {
		if ran[n.(string)] != id {
			t.Errorf("%s: submission %s was accepted as %s, but %q has run", l.name, n, id, ran[n.(string)])
		}
	}
	if counts.Succeeded != len(ran) || counts.Total != len(ran) {
		t.Errorf("%s: %d calls have run, but the group has %+v", l.name, len(ran), counts)
	}
	t.Logf("%s: %d of %d submissions were accepted, and %d calls have run", l.name, l.count.Load(), l.last.Load(), len(ran))
}

// losingRelay passes connections on to an address. While lose is set, it closes the next one on which
// an answer arrives, and clears lose.
func losingRelay(t *testing.T, to string, lose *atomic.Bool) (address string) {
	t.Helper()
	listener, err := net.Listen("tcp", loopback.Address(t))
	check(t, err)
	var relays sync.WaitGroup
	t.Cleanup(func() { // the drivers have ended before, and closed their connections
		_ = listener.Close()
		relays.Wait()
	})
	relay := func(client net.Conn) {
		defer client.Close()
		server, err := net.Dial("tcp", to)
		if err != nil {
			return
		}
		relays.Go(func() {
			_, _ = io.Copy(server, client)
			_ = server.Close()
		})
		for buffer := make([]byte, 32<<10); ; {
			n, err := server.Read(buffer)
			if err != nil || lose.CompareAndSwap(true, false) {
				return
			}
			_, _ = client.Write(buffer[:n]) // the copy above notices a client that has gone
		}
	}
	relays.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			relays.Go(func() { relay(client) })
		}
	})
	return listener.Addr().String()
}

func testLostAnswers(t *testing.T, c clientCluster) {
	for _, name := range []string{"go", "python", "python-async", "typescript"} { // those that keep their connections
		t.Run(name, func(t *testing.T) {
			var lose atomic.Bool
			u := sdkUser{t, c.start(t, name, c.at(losingRelay(t, c.nodes[0].api, &lose))...)}
			losing := func(s step) step {
				if lose.Load() {
					t.Error("no answer was lost")
				}
				must[any](u, op("invoke", "task", fields{})) // these open the connections, so that no handshake is lost instead
				must[any](u, op("counts").on("group", "any"))
				lose.Store(true)
				return s
			}
			group := u.own("group")
			options := fields{"group": group, "delay": day}
			id := must[string](u, losing(op("submit", "task", 1).with(options)))
			reporting := fields{"group": group, "delay": day, "receipt": true}
			receipts := must[[]receipt](u, losing(op("submit_all", "task", []any{1, 2}).with(reporting)))
			reporting["dedup"] = u.own("once")
			receipts = append(receipts, must[receipt](u, losing(op("submit", "task", 1).with(reporting))))
			if slices.ContainsFunc(receipts, func(r receipt) bool { return r.Duplicate }) {
				t.Errorf("a repeated request counts as a duplicate: %+v", receipts)
			}
			must[any](u, losing(op("send", 1).on("queue", "mail").with(options)))
			must[any](u, losing(op("submit", "task", 1).with(fields{"group": group, "delay": day, "dedup": group, "replace": true})))
			u.want(op("counts").on("group", group), fields{"waiting": 6, "total": 6})
			u.want(losing(op("cancel", id)), true)
			must[any](u, losing(op("schedule", "task", group, farAway, 1)))
			u.want(losing(op("unschedule", "task", group)), true)
			u.want(op("unschedule", "task", group), false)
			if r := must[receipt](u, losing(op("submit", "task", 1).with(fields{"unique": group, "delay": day, "receipt": true}))); r.Duplicate {
				t.Errorf("a repeated request with a unique key counts as a duplicate: %+v", r)
			}
			ended := u.submit(fields{}, nil)
			must[any](u, op("wait", ended))
			u.want(losing(op("cancel", ended)), false)
			u.fails(losing(op("put", group, 1).on("table", "notes").with(fields{"revision": 0})), "OutcomeUnknown")
			u.fails(losing(op("invoke", "task", fields{"record": group})), "OutcomeUnknown")
			if runs := must[[]any](u, op("list", group+"/").on("table", "notes")); len(runs) != 1 {
				t.Errorf("the function has run %d times", len(runs))
			}
		})
	}
}

func testTrust(t *testing.T, c clientCluster) {
	n := c.nodes[0]
	pem, _, err := c.client().CA(t.Context())
	check(t, err)
	ca := "COVEY_CA=" + folder(t, "ca.pem", string(pem)) + "/ca.pem"
	foreign := "COVEY_TOKEN=" + c.token[:len(c.token)-64] + strings.Repeat("0", 64)
	each := func(what string, env []string, errorType string) {
		for _, name := range outsideClients {
			if name == "go" && what == "a file" { // it trusts by the token alone
				continue
			}
			t.Run(what+"/"+name, func(t *testing.T) {
				u := sdkUser{t, c.start(t, name, env...)}
				for range 2 { // a resumed session must not change the verdict
					if errorType == "" {
						u.want(op("invoke", "task", fields{"n": 1}), fields{"n": 1})
					} else {
						u.fails(op("invoke", "task", fields{}), errorType)
					}
				}
			})
		}
	}
	each("a file", append(c.at(), ca), "")
	each("another CA", append(c.at(), foreign), "Untrusted")
	identity, err := filepath.Glob(n.dir + "/*/node.crt")
	if err != nil || len(identity) != 1 {
		t.Fatalf("got %q, %v", identity, err)
	}
	own, err := os.ReadFile(identity[0])
	check(t, err)
	key, err := os.ReadFile(filepath.Join(filepath.Dir(identity[0]), "node.key"))
	check(t, err)
	pair, err := tls.X509KeyPair(append(own, pem...), key)
	check(t, err)
	mock := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			t.Error("a client has sent its token")
		}
		_, _ = w.Write(pem)
	}))
	mock.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	mock.Config.ErrorLog = log.New(io.Discard, "", 0)
	mock.StartTLS()
	defer mock.Close()
	each("a peer port's certificate", c.at(mock.Listener.Addr().String()), "Untrusted")
	c.covey("cluster", "ca", "rotate", "--data-dir", n.dir)
	each("an old token during a rotation", c.at(), "")
}

func testLogin(t *testing.T, c clientCluster) {
	config := "XDG_CONFIG_HOME=" + t.TempDir()
	_, err := run("env", config, coveyBin, "login", "https://"+c.nodes[0].api, "--context", "lab", "--token-file", folder(t, "token", c.token)+"/token")
	check(t, err)
	for _, name := range []string{"python", "typescript"} {
		sdkUser{t, c.start(t, name, config, "COVEY_CONTEXT=lab")}.want(op("invoke", "task", fields{"n": 1}), fields{"n": 1})
		if err := (sdkUser{t, c.start(t, name, config)}).fails(op("submit", "task", 1), "NotConfigured"); !strings.Contains(err.Message, "COVEY_CONTEXT") {
			t.Errorf("%s, with a login that nothing names: %+v", name, err)
		}
		// The login's token must not go to an address that it does not have.
		sdkUser{t, c.start(t, name, config, "COVEY_CONTEXT=lab", "COVEY_ADDR="+c.nodes[0].api)}.fails(op("invoke", "task", 1), "NotConfigured")
		sdkUser{t, c.start(t, name)}.fails(op("invoke", "task", 1), "NotConfigured")
	}
}

func testScopes(t *testing.T, c clientCluster) {
	o := operator{t, c.nodes[0].dir}
	o.do("queue create other/mail") // which creates the app
	put, get := op("put", "scopes", 1).on("table", "notes"), op("get", "scopes").on("bucket", "files")
	for flags, denied := range map[string][]step{"--scope read": {put}, "--scope invoke": {get}, "--scope read --scope invoke --only-app other": {put, get}} {
		token := strings.TrimSpace(o.do("token create %s", flags))
		u := sdkUser{t, c.start(t, "typescript", append(c.at(), "COVEY_TOKEN="+token)...)}
		for _, s := range denied {
			u.fails(s, "AccessDenied")
		}
	}
}

func testGunicorn(t *testing.T, c clientCluster) {
	address := loopback.Address(t)
	// Workers exit and are forked again all the time.
	cmd := exec.Command("/usr/bin/python3", "-B", "-m", "gunicorn", "--preload", "--workers=2", "--max-requests=4", "--log-level=warning", "--bind", address, "forking:app")
	cmd.Dir = c.dir + "/python"
	cmd.Env = append(c.at(), "PYTHONPATH="+c.aiohttp)
	cmd.Stderr = t.Output()
	check(t, startProcess(cmd))
	defer func() { check(t, errors.Join(cmd.Process.Signal(syscall.SIGTERM), cmd.Wait())) }()
	testenv.Poll(t, func() error {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	var requests sync.WaitGroup
	for n := range 24 {
		requests.Go(func() {
			web := http.Client{Timeout: testenv.Timeout}
			resp, err := web.Get(fmt.Sprintf("http://%s/%d", address, n))
			if err != nil {
				t.Error(err)
				return
			}
			defer resp.Body.Close()
			if body, _ := io.ReadAll(resp.Body); string(body) != fmt.Sprint("/", n) {
				t.Errorf("request %d got %s", n, body)
			}
		})
	}
	requests.Wait()
	u := sdkUser{t, c.start(t, "python", c.at()...)}
	u.want(op("counts").on("group", "fork"), fields{"succeeded": 24, "total": 24})
	u.want(op("list", "fork/").on("table", "notes"), []any{})
}
