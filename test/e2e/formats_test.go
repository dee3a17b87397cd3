package e2e

import (
	"archive/zip"
	"bytes"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// The last build of each data format fills three nodes. Today's build then runs their directories, and their backup.
func TestIntegrationEachFormatOpensWhole(t *testing.T) {
	testenv.Slow(t)
	testenv.Root(t)
	for i, commit := range []string{"3f49a358", "7d22a8bd"} {
		t.Run(fmt.Sprint("format ", i+1), func(t *testing.T) {
			old := testenv.OtherBuild(t, "build-previous", "COMMIT="+commit)
			c := newClusterOf(t, old, old, old)
			c.awaitMayRestart()
			data := fillWithOldBuild(t, c, old, i+1)

			identity, err := age.GenerateX25519Identity()
			check(t, err)
			backup := filepath.Join(t.TempDir(), "backup.tar")
			data.covey(old, c, "backup", "create", backup, "--recipient", identity.Recipient().String())

			first := c.nodes[0]
			first.stop()
			if i == 0 {
				first.bin = coveyBin
				if log := first.refuses(); !strings.Contains(log, "stop all nodes") {
					t.Errorf("beside nodes of format 1, the new build exited with:\n%s", log)
				}
				first.bin = old // the refusal has changed nothing
				first.start()
				first.stop()
			}
			c.nodes[1].stop()
			c.nodes[2].stop()
			var started []*process
			for _, n := range c.nodes {
				n.bin = coveyBin
				started = append(started, n.launch())
			}
			for i, p := range started {
				c.nodes[i].awaitReady(p)
			}
			c.awaitMayRestart()
			data.use(c)
			c.awaitAgreement()

			restored := newNode(t, "restored")
			for _, n := range c.nodes {
				n.stop()
			}
			c.covey("backup", "restore", backup, "--identity", folder(t, "key", identity.String())+"/key", "--data-dir", restored.dir,
				"--name", restored.name, "--peer", restored.peer, "--gossip", restored.gossip, "--advertise", "127.0.0.1")
			restored.start()
			data.use(&cluster{t: t, nodes: []*node{restored}, token: adminToken(t, restored)})
		})
	}
}

// oldData is what an earlier build has stored.
type oldData struct {
	*testing.T
	format      int
	environment []string
	worker      string // its project's folder
	execution   string
}

// covey runs a command of some build, and returns all that it prints.
func (d *oldData) covey(bin string, c *cluster, args ...string) string {
	d.Helper()
	out, err := d.try(bin, c, args...)
	check(d, err)
	return out
}

func (d *oldData) try(bin string, c *cluster, args ...string) (string, error) {
	command := append([]string{"-c", `exec env "$@" 2>&1`, "sh"}, d.environment...)
	command = append(append(command, bin), args...)
	return run("sh", append(command, "--addr", c.nodes[0].api, "--token-file", folder(d.T, "token", c.token)+"/token")...)
}

const (
	oldWorker = `import { DurableObject } from 'cloudflare:workers';
export class Room extends DurableObject {
	async fetch(request) {
		if (request.method === 'PUT') await this.ctx.storage.put('word', await request.text());
		return new Response(await this.ctx.storage.get('word'));
	}
}
export default {
	async fetch(request, env) {
		const room = env.ROOM.getByName('hall');
		if (request.method === 'PUT') {
			await room.fetch('http://room', { method: 'PUT', body: 'object' });
			await env.NOTES.put('word', 'kv');
			await env.FILES.put('word', 'r2');
			await env.DB.exec("CREATE TABLE IF NOT EXISTS words AS SELECT 'd1' AS word");
		}
		const words = [(await room.fetch('http://room')).text(), env.NOTES.get('word'), (await env.FILES.get('word')).text(), env.DB.prepare('SELECT word FROM words').first('word')];
		return new Response((await Promise.all(words)).join(' '));
	},
};
`
	oldWrangler = `{"name": "shop", "main": "index.js", "compatibility_date": "2026-01-01",
"kv_namespaces": [{"binding": "NOTES", "id": "notes"}], "r2_buckets": [{"binding": "FILES", "bucket_name": "files"}],
"d1_databases": [{"binding": "DB", "database_name": "main"}], "durable_objects": {"bindings": [{"name": "ROOM", "class_name": "Room"}]},
"migrations": [{"tag": "v1", "new_sqlite_classes": ["Room"]}]}`
	oldFunctionApp = `const { app } = require('@azure/functions');
app.http('vault', { methods: ['GET'], authLevel: 'function', handler: () => ({ body: 'vault' }) });
app.http('hall', { methods: ['GET'], authLevel: 'anonymous', handler: () => ({ body: 'hall' }) });
app.storageQueue('job', { queueName: 'jobs', connection: 'AzureWebJobsStorage', handler: (job, context) => context.log('did', job.name) });
`
	oldSettings = `name: api
runtime: python
rate: 50
env: {PLACE: shop}
secrets: [PASSWORD]
triggers:
  jobs: {queue: jobs}
  yearly: {schedule: 30 0 0 1 1 *}
  changes: {table: users, format: google}
`
	oldHandler = "import alpha, os\ndef handler(event, context):\n    print('got', event)\n    return ' '.join([alpha.word, os.environ['PLACE'], os.environ['PASSWORD'], %q])\n"
	oldWrites  = 20
)

func fillWithOldBuild(t *testing.T, c *cluster, old string, format int) *oldData {
	wrangler, azure := testenv.Dependency(t, "wrangler"), testenv.Dependency(t, "azure")
	wheels := folder(t, "alpha-1.0-py3-none-any.whl", alphaWheel(t))
	d := &oldData{T: t, format: format, environment: []string{
		"PATH=" + wrangler + "/bin:" + os.Getenv("PATH"), "XDG_CACHE_HOME=" + t.TempDir(), "XDG_CONFIG_HOME=" + t.TempDir(),
		"npm_config_offline=true", "npm_config_cache=" + azure + "/npm-cache",
		"PIP_NO_INDEX=1", "UV_OFFLINE=1", "UV_NO_INDEX=1", "PIP_FIND_LINKS=" + wheels, "UV_FIND_LINKS=" + wheels,
	}}
	do := func(args ...string) { t.Helper(); d.covey(old, c, args...) }
	secret := func(name, value string) { do("secret", "set", name, "--from-file", folder(t, "value", value)+"/value") }

	do("table", "create", "users")
	do("bucket", "create", "files")
	for i := range oldWrites {
		do("item", "put", fmt.Sprint("users:", i), fmt.Sprint("item ", i))
		do("object", "copy", folder(t, "object", oldObject(i))+"/object", fmt.Sprint("files:", i))
	}
	secret("PASSWORD", "sesame")
	for _, word := range []string{"one", "two"} {
		do("deploy", "--yes", folder(t, "covey.yaml", oldSettings, "requirements.txt", "alpha==1.0\n", "main.py", fmt.Sprintf(oldHandler, word)))
	}
	do("trigger", "pause", "jobs")
	for i := range oldWrites {
		do("queue", "send", "queue/jobs", "-d", fmt.Sprintf(`"waiting %d."`, i))
	}
	do("deploy", folder(t, "covey.yaml", "name: words\nruntime: exec\ncommand: sh run\n", "run", "false | wc -w"))
	if format >= 2 {
		do("deploy", "line", "--command", "false | wc -w")
	}
	nodetest.Deploy(t, c.client(), "later", filepath.Join(filepath.Dir(coveyBin), "conformance"), wire.FunctionSpec{NodeSelector: map[string]string{"rented": "gpu"}})

	c.deployDurable("order", wire.FunctionSpec{})
	l := c.lambda(t)
	d.execution = l.start("order", "parked", parked)
	l.awaitSuspended(d.execution)

	d.worker = folder(t, "index.js", oldWorker, "wrangler.jsonc", oldWrangler, "package.json", `{"private": true}`)
	check(t, os.Symlink(wrangler+"/node_modules", d.worker+"/node_modules"))
	do("runtime", "install", "workerd1", "--from", wrangler+"/workerd.tgz")
	do("deploy", d.worker, "--app", "worker", "--allow-unauthenticated")
	d.answers(c, http.MethodPut, "/app/worker/", "200 object kv r2 d1")

	secret("azure/AZURE_FUNCTION_KEYS", "tin")
	do("deploy", "--app", "azure", "--allow-unauthenticated", folder(t, "covey.yaml", "name: shop\n", "host.json", `{"version": "2.0"}`, "index.js", oldFunctionApp,
		"package.json", `{"main": "index.js", "dependencies": {"@azure/functions": "4.17.1"}}`))
	do("trigger", "pause", "azure/shop.job")
	do("queue", "send", "azure/jobs", "-d", `{"name": "the waiting job"}`)
	return d
}

func oldObject(i int) string { return strings.Repeat(fmt.Sprint("object ", i), i*i*100+1) }

// alphaWheel returns a dependency, which a package stores as a part of its own.
func alphaWheel(t *testing.T) string {
	var wheel bytes.Buffer
	out := zip.NewWriter(&wheel)
	check(t, out.AddFS(os.DirFS(folder(t, "alpha.py", "word = 'kept'", "alpha-1.0.dist-info/RECORD", "",
		"alpha-1.0.dist-info/METADATA", "Metadata-Version: 2.1\nName: alpha\nVersion: 1.0\n",
		"alpha-1.0.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n"))))
	check(t, out.Close())
	return wheel.String()
}

func (d *oldData) answers(c *cluster, method, path, want string) {
	d.Helper()
	testenv.Eventually(d, path, func() error {
		if status, body := c.nodes[0].request(d.Context(), method, path, ""); strings.TrimSpace(fmt.Sprint(status, " ", body)) != want {
			return fmt.Errorf("got %d %s, want %s", status, body, want)
		}
		return nil
	})
}

// use reads and runs all of the data with today's build.
func (d *oldData) use(c *cluster) {
	prints := func(want string, args ...string) {
		d.Helper()
		testenv.Eventually(d, fmt.Sprint(args), func() error {
			if out, err := d.try(coveyBin, c, args...); err != nil || !strings.Contains(out, want) {
				return fmt.Errorf("want %.100q, got %.3000q, %v", want, out, err)
			}
			return nil
		})
	}
	prints("kept shop sesame two", "invoke", "api")
	prints(`"rate": 50`, "function", "show", "api", "-o", "json")
	prints("30 0 0 1 1", "trigger", "list")
	prints("changes", "trigger", "list")
	prints("rented", "function", "show", "later")
	prints("0", "invoke", "words")
	if d.format >= 2 {
		prints("0", "invoke", "line") // a failed stage fails only the pipelines of later versions
	}
	prints("", "trigger", "resume", "jobs")
	for i := range oldWrites {
		prints(fmt.Sprint("item ", i), "item", "get", fmt.Sprint("users:", i))
		prints(oldObject(i), "object", "copy", fmt.Sprint("files:", i), "-")
		prints(fmt.Sprintf("got waiting %d.", i), "logs", "api", "--tail", "1000")
	}
	prints("", "rollback", "api", "--yes")
	prints("kept shop sesame one", "invoke", "api")

	l := c.lambda(d)
	check(d, l.Answer(l.bounded(), l.awaitSuspended(d.execution), "succeed", nil))
	l.awaitStatus(d.execution, "SUCCEEDED", "1")

	d.answers(c, http.MethodGet, "/app/worker/", "200 object kv r2 d1")
	for _, field := range []string{`"single_version": true`, `"state_bucket": "shop-state"`, `"D1 database main"`} {
		prints(field, "function", "show", "worker/shop", "-o", "json")
	}
	check(d, os.WriteFile(d.worker+"/index.js", []byte(strings.Replace(oldWorker, "join(' ')", "join(',')", 1)), 0o644))
	d.covey(coveyBin, c, "deploy", d.worker, "--app", "worker", "--allow-unauthenticated") // it would ask before it left data behind
	d.answers(c, http.MethodGet, "/app/worker/", "200 object,kv,r2,d1")

	d.answers(c, http.MethodGet, "/app/azure/api/hall", "200 hall")
	d.answers(c, http.MethodGet, "/app/azure/api/vault", "401")
	d.answers(c, http.MethodGet, "/app/azure/api/vault?code=tin", "200 vault")
	prints(`"keyed_handlers"`, "function", "show", "azure/shop", "-o", "json")
	prints("", "trigger", "resume", "azure/shop.job")
	prints("did the waiting job", "logs", "azure/shop")
}
