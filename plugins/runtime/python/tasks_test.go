package python_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/test/testenv"
)

// loadTasks starts a function that serves the tasks of a project with these files.
func loadTasks(t *testing.T, handler string, files map[string]string, changes ...func(*plugins.Setup)) *function {
	t.Helper()
	code := testenv.Tree(t, files)
	return load(t, handler, nil, func(s *plugins.Setup) {
		preloaded(s)
		s.Code, s.Memory, s.Env = code, 256<<20, frame.Attributes{{Name: "COVEY_EXACT_VALUES", Value: "1"}}
		for _, change := range changes {
			change(s)
		}
	})
}

// task calls a task, and returns its result.
func (f *function) task(ctx context.Context, name, payload string) (string, error) {
	call := &plugins.Call{Body: []byte(payload)}
	call.RequestID, call.Attempt, call.ContentType, call.Task = "call-"+name, 2, "application/json", name
	answer, err := f.conn.Invoke(ctx, call)
	if err != nil {
		return "", err
	}
	defer answer.Release()
	return string(answer.Body), nil
}

func (f *function) mustTask(name, payload string) string {
	f.t.Helper()
	result, err := f.task(f.t.Context(), name, payload)
	if err != nil {
		f.t.Fatalf("%s: %v", name, err)
	}
	return result
}

const mixedTasks = `import asyncio, os, time, covey
from datetime import date
print("imported")
kept = []
@covey.task
def weekday(day: date): return [day.weekday(), covey.current().task, covey.current().attempt]
@covey.task(name="wait")
async def wait_for(seconds: float = 0):
    await asyncio.sleep(seconds)
    return covey.current().task
@covey.task
def grow(mib: int):
    kept.append(b"x" * (mib << 20))
    return os.getpid()
`

func TestIntegrationTasksOfBothKindsShareAFunction(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, concurrency := range []uint32{8, 1} {
		f := loadTasks(t, "tasks", map[string]string{"tasks.py": mixedTasks}, func(s *plugins.Setup) {
			s.Concurrency, s.Preload = concurrency, concurrency > 1
		})
		brief, cancel := context.WithTimeout(t.Context(), time.Second)
		if _, err := f.task(brief, "wait", `{"seconds": 600}`); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the call that waits got %v", err)
		}
		cancel()
		for range 2 {
			if got := f.mustTask("weekday", `{"day": "2027-01-10"}`) + f.mustTask("wait", "null"); got != `[6,"weekday",2]wait` {
				t.Errorf("got %s", got)
			}
		}
		for name, want := range map[string]string{"weekday": "InvalidInput", "wait_for": frame.ErrorUnknownTask} {
			_, err := f.task(t.Context(), name, `{"day": 7}`)
			if failed, ok := errors.AsType[*plugins.FunctionError](err); !ok || failed.Type != want || failed.Final != (want == "InvalidInput") {
				t.Errorf("%s: got %+v, want %s", name, err, want)
			}
		}
		f.drain()
		if code, out := f.ended(); code != 0 || strings.Count(out, "imported") != 1 {
			t.Errorf("exit status %d, output %q", code, out)
		}
	}
}

func TestIntegrationAPlainTaskIsInterruptedWhenItIsCancelled(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	// Without workers, nothing kills the process while it cleans up.
	f := loadTasks(t, "tasks", map[string]string{"tasks.py": `import sys, time, covey
@covey.task
def hang():
    try:
        print("began", file=sys.stderr)
        time.sleep(600)
    except covey.Interrupted:
        print("interrupted", file=sys.stderr)
        raise
`}, func(s *plugins.Setup) { s.Concurrency, s.Preload = 1, false })
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { _, _ = f.task(ctx, "hang", "") }) // the log shows the outcome
	for _, line := range []string{"began", "interrupted"} {
		testenv.Poll(t, func() error {
			if !strings.Contains(f.stderr.String(), line) {
				return fmt.Errorf("the log lacks %q", line)
			}
			return nil
		})
		cancel()
	}
}

func TestIntegrationAWorkerThatHasGrownIsReplacedBetweenCalls(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	f := loadTasks(t, "tasks", map[string]string{"tasks.py": mixedTasks})
	first := f.mustTask("grow", `{"mib": 100}`)
	if second := f.mustTask("grow", `{"mib": 100}`); second != first {
		t.Errorf("the only worker was replaced while it was within its share")
	}
	if third := f.mustTask("grow", `{"mib": 0}`); third == first {
		t.Errorf("the worker keeps 200 of 256 MiB")
	}
	// No call may fail, although calls wait for the workers that are leaving.
	var wg sync.WaitGroup
	for range 12 {
		wg.Go(func() {
			for range 5 {
				if _, err := f.task(t.Context(), "grow", `{"mib": 20}`); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	testenv.Poll(t, func() error {
		if n := strings.Count(f.stderr.String(), "replacing a worker"); n < 2 {
			return fmt.Errorf("the log names %d replacements", n)
		}
		return nil
	})
}

func TestIntegrationTasksFailTheStart(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const one = "import covey\n@covey.task\ndef send(): pass\n"
	for _, c := range []struct {
		handler string
		files   map[string]string
		want    string
	}{
		{"tasks", map[string]string{"main.py": one}, "there is no task in tasks.py; decorate"},
		{"tasks:mail, shop/sms.py", map[string]string{"mail.py": one, "shop/sms.py": one}, "mail.send (line 2) and shop.sms.send (line 2) both have the name send"},
		{"tasks:mail", map[string]string{"tasks.py": one}, "No module named 'mail'"},
		{"tasks:mail", map[string]string{"mail.py": "from mailbox2 import send", "mailbox2.py": one}, "there is no task in mail;"},
		{"tasks", map[string]string{"tasks.py": one + "import os\npipe = os.pipe()"}, "or set `concurrency: 1`"},
	} {
		if _, err := loadTasks(t, c.handler, c.files).conn.Ready(t.Context()); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %s", err, c.want)
		}
	}
}

func TestIntegrationDjangosTasksAreFoundWithoutAList(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	packages := testenv.Dependency(t, "tasks-python")
	for _, handler := range []string{"tasks", "tasks:shop.extra,shop,mail"} {
		f := loadTasks(t, handler, map[string]string{
			"manage.py": `import os; os.environ.setdefault("DJANGO_SETTINGS_MODULE", "settings")`,
			"settings.py": `INSTALLED_APPS = ["django.contrib.contenttypes", "shop", "mail"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}
TASKS = {"default": {"BACKEND": "covey.django.TaskBackend"}}`,
			"tasks.py":         "import invoke",
			"shop/__init__.py": "",
			// Its first import fails after the declaration, because Django is not set up yet.
			"shop/extra.py": "import covey\n@covey.task\ndef extra(): pass\nfrom django.contrib.contenttypes.models import ContentType",
			"shop/tasks.py": `import covey
from asgiref.sync import sync_to_async
from django.contrib.contenttypes.models import ContentType
from django.db import connection
@covey.task
async def query():
    return await sync_to_async(lambda: connection.cursor().execute("select 7").fetchone())()`,
			"mail/__init__.py": "",
			"mail/tasks.py":    "from django_tasks import task\n@task\ndef query(to): return [to]",
		}, func(s *plugins.Setup) { s.Env = append(s.Env, frame.Attribute{Name: "PYTHONPATH", Value: packages}) })
		if got := f.mustTask("query", "") + f.mustTask("mail-tasks-query", `{"to": "ann"}`); got != `[7]["ann"]` {
			t.Errorf("got %s", got)
		}
	}
}

func TestIntegrationAWorkerSendsItsSpansBeforeItExits(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	packages := testenv.Dependency(t, "tasks-python")
	f := loadTasks(t, "tasks", map[string]string{"tasks.py": `import covey
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider, export
provider = TracerProvider()
exporter = export.ConsoleSpanExporter(formatter=lambda span: f"span of {span.name}\n")
provider.add_span_processor(export.BatchSpanProcessor(exporter, schedule_delay_millis=3_600_000))
trace.set_tracer_provider(provider)
trace.get_tracer("shop").start_span("import").end()
@covey.task
def bill(): pass
`}, func(s *plugins.Setup) { s.Env = append(s.Env, frame.Attribute{Name: "PYTHONPATH", Value: packages}) })
	f.mustTask("bill", "")
	f.drain()
	if _, out := f.ended(); strings.Count(out, "span of bill") != 1 || strings.Count(out, "span of import") != 1 {
		t.Errorf("the output is %q", out)
	}
	if log := f.stderr.String(); strings.Contains(log, "do not run in workers") {
		t.Errorf("the log warns of a thread that OpenTelemetry restarts: %s", log)
	}
}
