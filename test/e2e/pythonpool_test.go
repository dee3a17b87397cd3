package e2e

import (
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client/caller"
	"github.com/covey-dev/covey/test/testenv"
)

// These are Python tasks that share one function.

// pythonProgram runs a program beside a project, as its web server would, and returns its output.
func (c *cluster) pythonProgram(dir, packages, source string) string {
	c.t.Helper()
	sdk, err := filepath.Abs("../../plugins/sdk/python")
	check(c.t, err)
	cmd := exec.CommandContext(c.t.Context(), "/usr/bin/python3", "-B", "-S", "-c", source)
	cmd.Dir = dir
	cmd.Env = []string{"PYTHONPATH=" + sdk + ":" + packages, "COVEY_ADDR=" + c.nodes[0].api, "COVEY_TOKEN=" + c.token}
	out, err := cmd.CombinedOutput()
	if err != nil {
		c.t.Fatalf("%v\n%s", err, out)
	}
	return strings.TrimSpace(string(out))
}

func TestIntegrationPythonTasksNeedNoSetting(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := newCluster(t, 1)
	o := operator{t, c.nodes[0].dir}
	dir := testenv.Tree(t, map[string]string{"tasks.py": `import os, time, uuid, covey
from datetime import date
instance = uuid.uuid4().hex
@covey.task
def weekday(day: date, upper: bool = False): return day.strftime("%a").upper() if upper else day.strftime("%a")
@covey.task
async def relay(day: date): return (await covey.await_(await weekday.asubmit(day, upper=True))).text()
@covey.task
def where(): return [instance, os.getpid()]
@covey.task(job=True)
def apart(): return where()
@covey.task(timeout=1, attempts=1)
def hang(): time.sleep(600)
@covey.task(attempts=3, min_backoff=0.1, max_backoff=0.1)
def flaky():
    if not covey.current().last_attempt:
        raise OSError
    return covey.current().attempt
@covey.task
def double(n: int, /): return 2 * n
`})
	o.do("deploy --yes pool %s", dir)
	o.expect(true, "Sun", `invoke weekday -d {"day":"2027-01-10"}`)
	c.pythonProgram(dir, "", `import covey
from tasks import *
def failure(call):
    try: covey.wait(call)
    except covey.Error as err: return err
assert covey.wait(relay.submit(date(2027, 1, 10))).text() == "SUN"
assert [covey.wait(call).json() for call in double.submit_all(map(double.bind, range(3)))] == [0, 2, 4]
assert covey.wait(flaky.submit()).json() == 3
stale = covey.submit("weekday", {"date": "2027-01-10"})
assert (failure(stale).type, covey.status(stale)["attempts"]) == ("InvalidInput", 1) and "date is unknown" in failure(stale).message
before = covey.wait(where.submit()).json()
assert failure(hang.submit())
assert covey.wait(where.submit()).json()[0] == before[0], "a timeout has ended the instance"
assert covey.wait(apart.submit()).json()[0] != before[0], "a job has shared the instance"
`)
}

func TestIntegrationAHighTaskGoesBeforeALowOne(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const calls = 60
	c := newCluster(t, 1)
	operator{t, c.nodes[0].dir}.do("deploy --yes %s", testenv.Tree(t, map[string]string{
		"tasks.py": `import covey, time
def compute():
    covey.table("t").put(f"{time.time_ns()}-{covey.current().task}", 1)
    end = time.process_time() + .1
    while time.process_time() < end: pass
covey.task(compute, name="urgent")
covey.task(compute, name="bulk")
`,
		"covey.yaml": "app: default\nsources: {table/t: {}}\nfunctions: {pool: {runtime: python, handler: tasks}}",
	}))
	// Both backlogs become due together.
	due, client := time.Now().Add(10*time.Second), c.caller()
	for range calls {
		for name, priority := range map[string]caller.Priority{"urgent": caller.High, "bulk": caller.Low} {
			_, err := caller.NewFunction[struct{}, any](client, name).Submit(t.Context(), struct{}{}, caller.WithPriority(priority), caller.WithDelay(max(time.Until(due), 0)))
			check(t, err)
		}
	}
	var began []string
	testenv.Eventually(t, "all high calls have begun", func() error {
		page, err := c.client().Items(t.Context(), "default", "t", "", "", 1000)
		if err != nil {
			return err
		}
		began = nil
		urgent := 0
		for _, item := range page.Items {
			_, name, _ := strings.Cut(item.Key, "-")
			began = append(began, name)
			if name == "urgent" {
				urgent++
			}
			if urgent == calls {
				return nil
			}
		}
		return fmt.Errorf("%d have", urgent)
	})
	early := len(began) - calls
	t.Logf("%d of %d low calls began before the last high one", early, calls)
	if early >= calls/3 {
		t.Errorf("the calls began in the order %v", began)
	}
}

// sentryServer stands in for Sentry, and keeps what it gets.
type sentryServer struct {
	mu     sync.Mutex
	bodies []string
}

func (s *sentryServer) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	var body io.Reader = r.Body
	if r.Header.Get("Content-Encoding") == "gzip" {
		unzipped, err := gzip.NewReader(body)
		if err != nil {
			return
		}
		body = unzipped
	}
	text, _ := io.ReadAll(body) // the test fails if a part is missing
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bodies = append(s.bodies, string(text))
}

// events returns how many of them contain a text.
func (s *sentryServer) events(text string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(slices.DeleteFunc(slices.Clone(s.bodies), func(body string) bool { return !strings.Contains(body, text) }))
}

func TestIntegrationPythonTasksJoinSentryTracesAndDjango(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	packages := testenv.Dependency(t, "tasks-python")
	sentry := new(sentryServer)
	server := httptest.NewServer(sentry)
	t.Cleanup(server.Close)
	address := server.Listener.Addr().String()
	c := newCluster(t, 1)
	o := operator{t, c.nodes[0].dir}
	dir := testenv.Tree(t, map[string]string{
		"settings.py": `import sentry_sdk
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
import os
if "COVEY_FUNCTION" in os.environ:
    sentry_sdk.init("http://key@` + address + `/1")
    sentry_sdk.capture_message("import" + "ed")  # This starts Sentry's thread before the fork.
trace.set_tracer_provider(TracerProvider())
INSTALLED_APPS = ["shop"]
TASKS = {"default": {"BACKEND": "covey.django.TaskBackend"}}`,
		"shop/__init__.py": "",
		"shop/tasks.py": `import covey, django_tasks, sentry_sdk
from opentelemetry import trace
@covey.task(attempts=1)
def bill(key: str):
    sentry_sdk.capture_message("reach" + "able")
    return {}["no-such-" + key]
@covey.task
def traced(hops: int):
    return covey.wait(traced.submit(hops - 1)).json() if hops else [str(trace.get_current_span().get_span_context().trace_id)]
@django_tasks.task
def add(a, b): return a + b
`,
		"covey.yaml": fmt.Sprintf("name: pool\nruntime: python\nhandler: tasks\nstartTimeout: 2m\nnetwork: [%q]\nenv: {DJANGO_SETTINGS_MODULE: settings, PYTHONPATH: %q}", address, packages),
	})
	o.do("app limits default --private-network %s", address)
	o.do("deploy --yes %s", dir)
	c.pythonProgram(dir, packages, `import os, covey, django
os.environ["DJANGO_SETTINGS_MODULE"] = "settings"
django.setup()
from shop.tasks import *
try: covey.wait(bill.submit("invoice"))
except covey.Error as err: assert err.type == "KeyError"
with trace.get_tracer("web").start_as_current_span("request") as span:
    for call in traced.submit(1), *traced.submit_all([traced.bind(0)]):
        assert covey.wait(call).json() == [str(span.get_span_context().trace_id)]
result = add.enqueue(1, b=2)
covey.wait(result.id)
result.refresh()
assert (result.status, result.return_value, result.attempts) == ("SUCCESSFUL", 3, 1) and result.enqueued_at <= result.finished_at, result
`)
	for _, text := range []string{"reachable", "no-such-invoice"} {
		testenv.Eventually(t, "Sentry gets "+text, func() error {
			if n := sentry.events(text); n != 1 {
				return fmt.Errorf("%d events have it", n)
			}
			return nil
		})
	}
}
