package chaos

import (
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/covey-dev/covey/test/testenv"
)

// Nothing calls the Worker after the first alarm is set. Alarms are 15 s apart, so the engine closes the idle object between them.
func TestIntegrationWorkerAlarmNeedsNoTraffic(t *testing.T) {
	testenv.Slow(t)
	w := newWorker(t, "network: [10.99.0.1]")
	b := newBell(t)
	testenv.Within(t, waitTimeout, "set the alarm", func() error {
		return w.call(t.Context(), w.nodes[0], "POST /alarm", fmt.Sprintf(`[%q, 15000]`, b.url), new(any))
	})
	b.await("after it was set", 1)

	w.check(w.deployNext())
	from := b.await("after a deploy", 2)

	// The other engines go too, so that Covey has to start one.
	w.nodes[slices.IndexFunc(w.nodes, func(m *machine) bool { return m.addr.String() == from })].end(syscall.SIGKILL)
	for _, e := range w.engines() {
		e.signal(syscall.SIGKILL)
	}
	if next := b.await("after its node was killed", 2); next == from {
		t.Errorf("the alarm came from %s, which is dead", from)
	}
	w.reportCrashes()
}

// bell is the server that the Worker's alarm calls.
type bell struct {
	t   *testing.T
	url string
	// known holds the rings up to the last await.
	known []ring

	mu    sync.Mutex
	rings []ring // guarded by mu
}

// ring is one alarm. Its path is /VERSION/INSTANCE, and from is the address of its node.
type ring struct{ path, from string }

func newBell(t *testing.T) *bell {
	listener, err := net.Listen("tcp", "10.99.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	b := &bell{t: t, url: "http://" + listener.Addr().String()}
	server := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		from, _, _ := net.SplitHostPort(r.RemoteAddr) // it always has a port
		b.mu.Lock()
		defer b.mu.Unlock()
		b.rings = append(b.rings, ring{r.URL.Path, from})
	})}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(listener) }) // until Close
	t.Cleanup(func() {
		_ = server.Close()
		serving.Wait()
	})
	return b
}

func (b *bell) heard() []ring {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.rings)
}

// await waits for an alarm from a new instance of a version, and returns the address of its node.
func (b *bell) await(when string, version int) (from string) {
	b.t.Helper()
	began := time.Now()
	testenv.Within(b.t, waitTimeout, "an alarm "+when, func() error {
		all := b.heard()
		for _, r := range all[len(b.known):] {
			if strings.HasPrefix(r.path, fmt.Sprintf("/%d/", version)) && !slices.Contains(b.known, r) {
				from = r.from
				b.known = all
				return nil
			}
		}
		return fmt.Errorf("the alarms were %v", all)
	})
	b.t.Logf("an alarm came %v %s", time.Since(began).Round(time.Second), when)
	return from
}
