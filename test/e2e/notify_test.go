package e2e

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/testenv"
)

// One event reaches a mail server and two HTTP servers, one of which is down at first.
// In `make soak` it stays down for a minute, and the trigger has the default backoff.
func TestIntegrationOneEventReachesMailAndHTTP(t *testing.T) {
	testenv.Slow(t)
	python := testenv.Program(t, "/usr/bin/python3", "-c", "import aiosmtpd")
	t.Parallel()
	smtp, chat, erp, maildir := loopback.Address(t), loopback.Address(t), loopback.Address(t), filepath.Join(t.TempDir(), "mail")
	server := exec.CommandContext(t.Context(), python, "-m", "aiosmtpd", "-n", "-l", smtp, "-c", "aiosmtpd.handlers.Mailbox", maildir)
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Wait() })
	awaitChat := serveHook(t, chat)

	c := newCluster(t, 2) // the second node has no key, and asks the first
	cli := func(args ...string) string { return c.covey(append(args, "--data-dir", c.nodes[0].dir)...) }
	cli("app", "limits", "default", "--private-network", chat+","+erp+","+smtp)
	cli("topic", "create", "paid")
	for name, flags := range map[string][]string{
		"chat": {"http://" + chat + "/hunter2", "--body", `{"text":"Order {{data.order}}"}`},
		"erp":  {"http://" + erp, "--header", "Authorization=hunter2"},
		"mail": {"smtp+insecure://" + smtp, "--mail-from", "shop@example.com", "--mail-to", "{{data.to}}", "--mail-subject", "Order {{data.order}}"},
	} {
		cli(append([]string{"connection", "create", name}, flags...)...)
		cli(append([]string{"trigger", "create", name, "connection/" + name, "--topic", "paid"}, testenv.Size([]string{"--set", "minBackoff=500ms", "--set", "maxBackoff=5s"}, nil)...)...)
	}
	const event = `{"order":17,"to":"ann@example.com"}`
	cli("topic", "publish", "paid", "-d", event)
	outage := time.After(testenv.Size(0, time.Minute))

	awaitChat(`/hunter2  {"text":"Order 17"}`)
	testenv.Until(t, "the email arrives", func() bool {
		files, _ := filepath.Glob(filepath.Join(maildir, "new", "*"))
		return len(files) > 0 && strings.Contains(string(mustRead(t, files[0])), "Subject: Order 17")
	})
	testenv.Until(t, "an attempt fails", func() bool {
		return strings.Contains(cli("queue", "peek", "trigger/erp", "-o", "json"), "connection refused")
	})
	<-outage
	serveHook(t, erp)("/ hunter2 " + event)

	if shown := cli("connection", "list", "-o", "json"); strings.Contains(shown, "hunter2") || !strings.Contains(shown, "trigger/default/erp") {
		t.Errorf("the list shows a credential, or lacks a trigger: %s", shown)
	}
	if shown := cli("connection", "show", "erp") + cli("cluster", "audit", "-o", "json"); strings.Contains(shown, "hunter2") || !strings.Contains(shown, "Authorization") {
		t.Errorf("the settings or the audit log show a credential, or lack the header's name: %s", shown)
	}
	if found, _ := exec.Command("grep", "-rl", "hunter2", filepath.Dir(c.nodes[0].dir)).Output(); len(found) > 0 {
		t.Errorf("a credential is readable in %s", found)
	}

	cli("connection", "create", "other/probe", "http://"+chat)
	if _, err := covey("connection", "test", "other/probe", "--data-dir", c.nodes[0].dir); !strings.Contains(fmt.Sprint(err), "covey app limits other --private-network "+chat) {
		t.Errorf("an admin's connection to an address that only another app may reach: %v", err)
	}
}

// serveHook starts an HTTP server. The function that it returns waits for a request with
// the given path, Authorization header and body.
func serveHook(t *testing.T, address string) func(want string) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	var last atomic.Value
	server := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		last.Store(fmt.Sprintf("%s %s %s", r.URL, r.Header.Get("Authorization"), body))
	})}}
	server.Start()
	t.Cleanup(server.Close)
	return func(want string) {
		t.Helper()
		testenv.Within(t, 3*time.Minute, "a request arrives", func() error {
			if got := last.Load(); got != want {
				return fmt.Errorf("got %v, want %s", got, want)
			}
			return nil
		})
	}
}
