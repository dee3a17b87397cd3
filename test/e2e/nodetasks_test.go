package e2e

import (
	"os"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

// nodeTasks is a project in TypeScript whose tasks share one process.
var nodeTasks = map[string]string{
	"covey.yaml": `app: default
sources: {table/notes: {}}
functions:
  worker: {runtime: nodejs, handler: 'tasks:src/mail,src/images', concurrency: 8, maxInstances: 1}
`,
	"src/db.ts": `export const connection = Math.random();`,
	"src/mail.ts": `import { table, task } from 'covey';
import { connection } from './db';
export const mail = task('mail', async (to: string, context) => ({ to, connection, task: context.task, function: context.function }));
task('flaky', { attempts: 3, minBackoff: 1, maxBackoff: 1 }, (_, context) => { throw new RangeError('attempt ' + context.attempt); });
task('tidy', { schedule: 'rate(1 second)' }, ({ key = 'tidied' } = {}) => table('notes').put(key, 1));`,
	"src/images/index.ts": `import { setTimeout } from 'node:timers/promises';
import { table, task } from 'covey';
import { connection } from '../db';
import { mail } from '../mail';
task('resize', async ({ owner }: { owner: string }) => {
	const sent = await mail.wait(await mail.submit(owner));
	return [sent.to, sent.task, sent.function, sent.connection === connection].join();
});
task('hasty', { timeout: 200, attempts: 1 }, (_, { signal }) => setTimeout(600_000, null, { signal }));
task('patient', { timeout: 600_000 }, async (_, { attempt }) => {
	await table('notes').put('began', 1);
	while (!await table('notes').get('go on')) await setTimeout(20);
	return attempt;
});
task('export', { job: true }, async () => (await mail.wait(await mail.submit('ann'))).connection === connection ? 'shared' : 'apart');`,
}

func TestIntegrationNodeTasksShareOneProcess(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := newClusterWith(t, 1, func(int) []string { return []string{"--runtimes", "nodejs"} })
	o, cl := operator{t, c.nodes[0].dir}, c.client()
	dir := testenv.Tree(t, nodeTasks)
	o.do("deploy --yes %s", dir)
	u := sdkUser{t, goDriver(t, clientCluster{cluster: c}.at())}
	written := func(key string) {
		testenv.Eventually(t, key, func() error {
			_, _, err := cl.Item(t.Context(), "default", "notes", key)
			return err
		})
	}

	o.expect(true, "ann,mail,worker,true", `invoke resize -d {"owner":"ann"}`)
	if err := u.fails(op("wait", must[string](u, op("submit", "flaky", 1))), "RangeError"); err.Message != "attempt 3" {
		t.Errorf("the last failure is %q", err.Message)
	}
	written("tidied")

	patient := must[string](u, op("submit", "patient", 1))
	written("began")
	o.expect(false, "timed out", "invoke hasty -d 1")
	must[any](u, op("put", "go on", 1).on("table", "notes"))
	u.want(op("wait", patient), 1)

	u.want(op("wait", must[string](u, op("submit", "export", 1))), "apart")

	twice := strings.Replace(nodeTasks["src/mail.ts"], "'flaky'", "'resize'", 1)
	check(t, os.WriteFile(dir+"/src/mail.ts", []byte(twice), 0o644))
	o.expect(false, `"resize" is declared twice`, "deploy --yes %s", dir)
}
