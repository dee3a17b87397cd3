package e2e

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/caller"
	"github.com/covey-dev/covey/test/testenv"
	"github.com/covey-dev/covey/test/testnet"
)

// These are tasks as people bring them from Celery.

func TestIntegrationPythonTasksCleanUpAfterATimeoutOrACancellation(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := newCluster(t, 1)
	o, cl := operator{t, c.nodes[0].dir}, c.client()
	o.do("deploy --yes %s", testenv.Tree(t, map[string]string{
		"main.py": `import threading, time, covey
started = time.time()
def threaded(wait, context):
    thread = threading.Thread(target=time.sleep, args=[wait])
    thread.start()
    thread.join()
    return started
def handler(name, context):
    try:
        covey.table("t").put(name + " began", 1)
        time.sleep(600)
    finally:
        time.sleep(0.1)
        covey.table("t").put(name + " cleaned", 1)
`,
		"covey.yaml": `app: default
defaults: {runtime: python, handler: main.handler, timeout: 2s}
sources: {table/t: {}}
functions:
  alone: {}
  threaded: {handler: main.threaded, maxInstances: 1}
  workers: {concurrency: 4}
  job: {job: true}
  alone-long: {timeout: 10m}
  workers-long: {timeout: 10m, concurrency: 4}
`,
	}))
	written := func(key string) {
		t.Helper()
		testenv.Eventually(t, key, func() error {
			_, _, err := cl.Item(t.Context(), "default", "t", key)
			return err
		})
	}
	var names []string
	for _, use := range []string{"alone", "workers", "job", "alone-long", "workers-long", "alone --order-key=k", "alone-long --order-key=k"} {
		function, flag, _ := strings.Cut(use, " ")
		name := fmt.Sprint(function, len(names))
		names = append(names, name)
		id := strings.TrimSpace(o.do(`invoke %s --async %s -d "%s"`, function, flag, name))
		written(name + " began")
		if !strings.HasSuffix(function, "-long") {
			written(name + " cleaned")
		}
		_ = cl.CancelInvocation(t.Context(), "default", id) // after a timeout this only stops the retries, if there are any
		written(name + " cleaned")
	}

	threaded := caller.NewFunction[int, float64](c.caller(), "threaded")
	before, err := threaded.Invoke(t.Context(), 0)
	check(t, err)
	if _, err := threaded.Invoke(t.Context(), 600); !errors.Is(err, caller.ErrTimeout) {
		t.Errorf("got %v", err)
	}
	if after, err := threaded.Invoke(t.Context(), 0); err != nil || after == before {
		t.Errorf("the process with the thread has outlived its timeout: %v", err)
	}
}

func TestIntegrationDjangoTasksNeedNoSetupAndSurviveALostDatabase(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	packages := testenv.Dependency(t, "web-python")
	net := testnet.Enter(t, builtVariable+"="+filepath.Dir(coveyBin))
	if net == nil {
		return
	}
	net.Postgres()
	c := newCluster(t, 1)
	dir := testenv.Tree(t, map[string]string{
		".coveyignore": "*.mo\n*.po\n/vendor/django/contrib/admin\n/vendor/django/contrib/gis",
		"manage.py": `import os
os.environ.setdefault("DJANGO_SETTINGS_MODULE", "settings")`,
		"settings.py": `import os
USE_I18N = False
INSTALLED_APPS = ["django.contrib.contenttypes"]
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "HOST": "127.0.0.1", "NAME": "postgres", "USER": "postgres", "PASSWORD": "postgres",
    "CONN_MAX_AGE": int(os.environ.get("AGE", 0)), "CONN_HEALTH_CHECKS": True}}`,
		"tasks.py": `from asgiref.sync import sync_to_async
from django.contrib.contenttypes.models import ContentType
from django.db import connection
def query(sql, context):
    with connection.cursor() as cursor:
        cursor.execute(sql)
        return cursor.fetchone()
async def awaited(sql, context):
    return await sync_to_async(query)(sql, context)`,
		"late.py": `def query(sql, context):
    import tasks
    return tasks.query(sql, context)`,
		"covey.yaml": `app: default
defaults: {runtime: python, timeout: 1m, startTimeout: 1m, network: ["127.0.0.1:5432"]}
functions:
  plain: {handler: tasks.query}
  lasting: {handler: tasks.query, env: {AGE: "600"}}
  awaited: {handler: tasks.awaited}
  late: {handler: late.query, env: {DJANGO_SETTINGS_MODULE: settings}}`,
	})
	_, err := run("sh", "-ec", `mkdir $1; cd $0; cp -r django asgiref sqlparse psycopg* typing_extensions.py $1`, packages, dir+"/vendor")
	check(t, err)
	c.covey("app", "limits", "default", "--private-network", "127.0.0.1:5432", "--data-dir", c.nodes[0].dir)
	c.covey("deploy", "--yes", dir, "--data-dir", c.nodes[0].dir)
	query := func(function, sql string) string {
		t.Helper()
		reply, err := c.client().Invoke(t.Context(), &client.Call{Function: function, Body: fmt.Appendf(nil, "%q", sql)})
		if err != nil {
			t.Fatalf("%s: %v", function, err)
		}
		return string(reply.Body)
	}
	for _, function := range []string{"plain", "lasting", "awaited", "late"} {
		before := query(function, "select pg_backend_pid()")
		if kept := query(function, "select pg_backend_pid()") == before; kept != (function == "lasting") {
			t.Errorf("%s has kept its connection: %v", function, kept)
		}
		// A server that restarts does this to every connection.
		query("plain", "select count(pg_terminate_backend(pid, 60000)) from pg_stat_activity where backend_type = 'client backend' and pid <> pg_backend_pid()")
		if query(function, "select pg_backend_pid()") == before {
			t.Errorf("%s has not lost its connection", function)
		}
	}
}

func TestIntegrationDjangoWorksInDurableFunctionsAndForks(t *testing.T) {
	testenv.Slow(t)
	testenv.Root(t)
	t.Parallel()
	packages := testenv.Dependency(t, "web-python") + ":" + testenv.Dependency(t, "durable-python")
	c := newCluster(t, 1)
	dir := testenv.Tree(t, map[string]string{
		"settings.py": `DATABASES = {"default": {"ENGINE": "pooled", "NAME": "/tmp/unused"}}
LOGGING = {"version": 1}`,
		// This backend has what matters of a pool: it lends connections, and belongs to the process that opened it.
		"pooled/__init__.py": "",
		"pooled/base.py": `import os
from django.db.backends.sqlite3 import base
lent, owner = [], []
class DatabaseWrapper(base.DatabaseWrapper):
    def get_new_connection(self, params):
        owner[:] = owner or [os.getpid()]
        assert owner == [os.getpid()], "the pool is that of another process"
        lent.append(self)
        return super().get_new_connection({**params, "database": ":memory:"})
    def _close(self):
        lent.remove(self)
        super()._close()
    def close_pool(self):
        owner.clear()`,
		"tasks.py": `import logging
log = logging.getLogger(__name__)
def query(*_):
    from django.db import connection
    from pooled.base import lent
    with connection.cursor() as cursor:
        cursor.execute("select 1")
    return [len(lent), log.disabled]`,
		"flow.py": `from aws_durable_execution_sdk_python import durable_execution
from tasks import query
@durable_execution
def handler(event, context):
    context.step(query)
    context.parallel([lambda branch: branch.step(query), query]).throw_if_error()
    return query()`,
		"forked.py": `import django
django.setup()
from tasks import query
query()`,
		"covey.yaml": `app: default
defaults: {runtime: python, timeout: 1m, startTimeout: 2m, memory: 512MiB, maxInstances: 1, env: {DJANGO_SETTINGS_MODULE: settings, PYTHONPATH: "` + packages + `"}}
functions:
  late: {handler: tasks.query}
  flow: {handler: flow.handler, durable: true}
  forked: {handler: forked.query, preload: true}`,
	})
	c.covey("deploy", "--yes", dir, "--data-dir", c.nodes[0].dir)
	for _, function := range []string{"late", "flow", "forked"} {
		for range 3 {
			reply, err := c.client().Invoke(t.Context(), &client.Call{Function: function, Body: []byte("{}")})
			if err != nil {
				t.Fatalf("%s: %v", function, err)
			}
			if got := strings.ReplaceAll(string(reply.Body), " ", ""); got != "[1,false]" {
				t.Errorf("%s: got %s, want one open connection and an enabled logger", function, got)
			}
		}
	}
}
