package e2e

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// pour writes start, and then repeats text until the client hangs up.
func pour(w io.Writer, start, text string) {
	_, err := io.WriteString(w, start)
	for chunk := bytes.Repeat([]byte(text), 1+32<<10/len(text)); err == nil; {
		_, err = w.Write(chunk)
	}
}

// turncoat is an S3 store in memory. Once it has an attack, it answers every request with that.
type turncoat struct {
	attack atomic.Pointer[[2]string]

	mu      sync.Mutex
	objects map[string][]byte // guarded by mu
}

func (s *turncoat) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	_, key, _ := strings.Cut(r.URL.Path, "/covey/")
	w.Header().Set("Last-Modified", "Mon, 02 Jan 2006 15:04:05 GMT")
	if attack := s.attack.Load(); attack != nil {
		pour(w, attack[0], attack[1])
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case r.Method == http.MethodPut:
		s.objects[key] = body
	case r.Method == http.MethodDelete:
		delete(s.objects, key)
		w.WriteHeader(http.StatusNoContent)
	case key != "":
		_, _ = w.Write(s.objects[key])
	default:
		fmt.Fprint(w, "<ListBucketResult>")
		for _, key := range slices.Sorted(maps.Keys(s.objects)) {
			if strings.HasPrefix(key, r.URL.Query().Get("prefix")) {
				fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size></Contents>", key, len(s.objects[key]))
			}
		}
		fmt.Fprint(w, "</ListBucketResult>")
	}
}

// The clients of S3, HTTP and SMTP run in the daemon. Their packages test each kind of response.
// This test adds them up, in a daemon that has little memory.
func TestIntegrationHostileServersCostLittle(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	const limit = 512 << 20
	store, records := &turncoat{objects: map[string][]byte{}}, new(atomic.Int64)
	s3 := httptest.NewServer(store)
	t.Cleanup(s3.Close)
	h2 := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { records.Add(1); pour(w, "", "x") }))
	h2.EnableHTTP2, h2.Config.ErrorLog = true, log.New(io.Discard, "", 0)
	h2.StartTLS()
	t.Cleanup(h2.Close)

	n := newNode(t, "node-1")
	limited, _ := n.limitMemory(limit)
	ca := filepath.Join(folder(t, "ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: h2.Certificate().Raw}))), "ca.pem")
	n.bin = filepath.Join(filepath.Dir(ca), "covey")
	shell(t, `printf '#!/bin/sh\nSSL_CERT_FILE=%s AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b exec %s "$@"\n' "$2" "$3" >"$1"; chmod +x "$1"`, n.bin, ca, limited)
	at := "?region=here&endpoint=" + url.QueryEscape(s3.URL+"/s3")
	n.start("--init", "--node-memory", "0", "--runtimes", "plugin", "--allow-outbound", "127.0.0.0/8", "--blob-store", "s3://covey/blobs"+at)
	t.Cleanup(n.kill) // before its cgroup is removed
	c := &cluster{t: t, nodes: []*node{n}, token: adminToken(t, n)}
	o, api := operator{t, n.dir}, c.once()
	nodetest.Deploy(t, api, "good/echo", filepath.Join(filepath.Dir(coveyBin), "echo"), wire.FunctionSpec{MemoryBytes: 64 << 20})
	o.do("queue create work --app good")
	o.do("trigger create work echo --queue work --app good")
	sent, peak := 0, int64(0)
	flows := func() {
		sent++
		o.do("queue send work -d {} --app good")
		want := fmt.Sprintf(`covey_dispatch_settled_total{queue="queue/good/work",verdict="done"} %d`, sent)
		testenv.Until(t, "the other app's event is processed", func() bool { return strings.Contains(c.metricsText(), want) })
	}
	var watcher sync.WaitGroup
	var over atomic.Bool
	defer watcher.Wait()
	defer over.Store(true)
	watcher.Go(func() {
		for !over.Load() && !t.Failed() && backoff.Sleep(t.Context(), 20*time.Millisecond) {
			if peak = max(peak, n.anonymousMemory()); peak > limit/4*3 {
				t.Errorf("the daemon took %d MiB", peak>>20)
				n.signal(syscall.SIGKILL) // at its limit it would thrash for minutes
			}
		}
		t.Logf("the daemon took at most %d MiB", peak>>20)
	})
	flows()

	// The receivers send as much as the client accepts, and then keep it waiting.
	var header strings.Builder
	for i := 0; header.Len() < 30<<10; i++ {
		header.WriteString(strconv.FormatInt(int64(i), 36) + ":\r\n")
	}
	for app, server := range map[string]struct {
		url   string
		login []string
		text  string
	}{
		"web":     {url: "http://%s", text: "HTTP/1.1 200 OK\r\n" + header.String()},
		"mail":    {url: "smtp://%s", text: strings.Repeat("220-"+strings.Repeat("x", 100)+"\r\n", 1100)},
		"mailbox": {url: "smtps://ann:quail@%s", login: []string{"220 hi", "250-hi\r\n250 AUTH PLAIN", "235 ok"}, text: "250 " + strings.Repeat("x", 110<<10)},
	} {
		var held atomic.Int64
		spec := wire.ConnectionSpec{URL: fmt.Sprintf(server.url, listenAndServe(t, func(r *bufio.Reader, conn net.Conn) {
			if server.login != nil {
				conn = tls.Server(conn, &tls.Config{Certificates: h2.TLS.Certificates})
				r = bufio.NewReader(conn)
			}
			for _, reply := range server.login {
				fmt.Fprint(conn, reply, "\r\n")
				_, _ = r.ReadString('\n')
			}
			if app == "web" {
				_, _ = http.ReadRequest(r)
			}
			if _, err := io.WriteString(conn, server.text); err == nil {
				held.Add(1)
			}
			_, _ = io.Copy(io.Discard, r)
		}))}
		if app != "web" {
			spec.MailFrom, spec.MailTo = "a@example.com", []string{"b@example.com"}
		}
		if err := api.PutConnection(t.Context(), app, "evil", spec); err != nil {
			t.Fatal(err)
		}
		o.do("queue create out --app %s", app)
		o.do("trigger create out connection/evil --queue out --set maxConcurrency=10000 --app %s", app)
		events := slices.Repeat([]wire.Publication{{Event: wire.Event{Text: "{}"}}}, testenv.Size(1500, 10_000))
		if _, err := api.Publish(t.Context(), app, "queue", "out", events...); err != nil {
			t.Fatal(err)
		}
		testenv.Until(t, app+" is attacked", func() bool { return held.Load() >= 10 })
		flows()
	}
	o.do("trigger create calls echo --async --app good --set onSuccess=%s", h2.URL)
	for range 20 {
		if _, err := api.InvokeAsync(t.Context(), &client.Call{App: "good", Function: "echo"}, client.AsyncOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	testenv.Until(t, "the records get endless responses", func() bool { return records.Load() >= 20 })

	// The objects leave the cache, so that reading them asks the store.
	o.do("bucket create files --app web")
	const objects = 16
	for i := range objects {
		open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(s3Object(i)[:8<<10])), nil }
		if err := api.PutObject(t.Context(), "web", "files", strconv.Itoa(i), "", open, 8<<10); err != nil {
			t.Fatal(err)
		}
	}
	cached, _ := filepath.Glob(filepath.Join(n.dir, "blobs", "objects", "*", "*"))
	for _, path := range cached {
		if info, err := os.Stat(path); err == nil && info.Size() < 16<<10 {
			_ = os.Remove(path)
		}
	}
	for _, attack := range [][2]string{{"<ListBucketResult>", "<Contents/>"}, {"<a>", "x"}, {"", "<a>"}, {"<a ", `b="" `}, {"", "\xff\x00"}} {
		store.attack.Store(&attack)
		var requests sync.WaitGroup
		for i := range objects {
			requests.Go(func() {
				if err := api.GetObject(t.Context(), "web", "files", strconv.Itoa(i), io.Discard); problem(err) == nil {
					t.Errorf("a read during %q: %v", attack, err)
				}
			})
		}
		if _, err := api.PutBackupSchedule(t.Context(), wire.BackupSchedule{Destination: "s3://covey/backups" + at, EveryMS: 3_600_000, Keep: 1}); problem(err) == nil {
			t.Errorf("a backup during %q: %v", attack, err)
		}
		requests.Wait()
		flows()
	}
}
