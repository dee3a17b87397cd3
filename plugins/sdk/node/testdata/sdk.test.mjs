// Tests the installed SDK without a node, as a function's unit tests would use it.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { createRequire } from 'node:module';
import test from 'node:test';
import covey, { Context, CoveyError, bucket, current, invoke, log, queue, submit, table, testContext, topic, withContext } from 'covey';

const required = createRequire(import.meta.url)('covey');

test('require and import get the same SDK', () => {
	assert.equal(covey, required);
	assert.deepEqual(Object.keys(covey).sort(), [
		'Client', 'Context', 'CoveyError', 'bucket', 'bus', 'cancel', 'current', 'fakeCluster', 'group', 'invoke', 'log', 'newFunction',
		'progress', 'queue', 'schedule', 'schedules', 'select', 'status', 'stream', 'submit', 'submitAll', 'table', 'task', 'testContext', 'topic',
		'unschedule', 'use', 'wait', 'withContext',
	]);
	assert.equal(required.CoveyError, CoveyError);
});

test('errors have a type, also those of another copy', () => {
	const cause = new Error('why');
	const err = new CoveyError('NotFound', 'no bird', { cause });
	assert.deepEqual([err.name, err.type, err.message, err.cause, err.unhandled, String(err)], ['NotFound', 'NotFound', 'no bird', cause, false, 'NotFound: no bird']);
	assert.ok(err instanceof Error && err instanceof CoveyError && !(cause instanceof CoveyError));
	const require = createRequire(import.meta.url);
	const path = require.resolve('covey');
	const cached = Object.keys(require.cache).filter((k) => k.startsWith(path.replace('index.js', '')));
	cached.forEach((k) => delete require.cache[k]);
	const other = require('covey');
	assert.notEqual(other.CoveyError, CoveyError);
	assert.ok(new other.CoveyError('A', 'b') instanceof CoveyError);
	const context = testContext();
	assert.equal(withContext(context, () => other.current()), context);
});

test('a context exposes its fields and records the response metadata', () => {
	const context = testContext({ app: 'shop', attributes: { width: '3' }, deadline: new Date(Date.now() + 5000), payload: Buffer.from('x') });
	assert.ok(context instanceof Context);
	assert.deepEqual([context.requestId, context.attempt, context.app, context.attributes.width], ['test', 1, 'shop', '3']);
	const left = context.getRemainingTimeInMillis();
	assert.ok(left > 4000 && left <= 5000);
	assert.equal(testContext().getRemainingTimeInMillis(), Infinity);
	context.setStatus(201);
	context.setContentType('text/x');
	context.setAttribute('a', 1);
	context.setAttribute('a', 2);
	assert.deepEqual(context.response, { contentType: 'text/x', status: 201, attributes: [['a', '1'], ['a', '2']] });
	assert.throws(() => context.setStatus(7), RangeError);
	assert.throws(() => context.setStatus('201'), RangeError);
});

test('the signal aborts at the deadline and when cancelled', async () => {
	const late = testContext({ deadline: new Date(Date.now() + 5) });
	// The timer alone does not keep the process alive.
	const alive = setInterval(() => {}, 1000);
	await new Promise((resolve) => late.signal.addEventListener('abort', resolve));
	clearInterval(alive);
	assert.equal(late.signal.reason.name, 'TimeoutError');
	const cancelled = testContext();
	cancelled.cancel();
	assert.equal(cancelled.signal.reason.name, 'AbortError');
	assert.equal(testContext().signal.aborted, false);
	assert.equal(testContext({ deadline: new Date(8.64e15) }).signal.aborted, false);
});

test('current follows the call through whatever it awaits', async () => {
	assert.equal(current(), undefined);
	const [a, b] = [testContext({ requestId: 'a' }), testContext({ requestId: 'b' })];
	const id = async () => {
		await new Promise(setImmediate);
		return current().requestId;
	};
	assert.deepEqual(await Promise.all([withContext(a, id), withContext(b, id)]), ['a', 'b']);
});

test('invoke calls the stub of a test, and fails without one', async () => {
	const context = testContext({ invoke: (name, payload) => `${name} got ${payload}` });
	assert.equal(await context.invoke('other', 1), 'other got 1');
	assert.equal(await withContext(context, () => invoke('other', 2)), 'other got 2');
	await assert.rejects(testContext().invoke('other'), /invoke other: there is no node/);
	await assert.rejects(invoke('other'), /invoke other/);
});

test('tables and sources ask the platform of a test', async () => {
	const asked = [];
	const context = testContext({ platform: async (op, target, payload, options) => {
		asked.push([op, target, payload.toString(), options]);
		switch (op) {
		case 'get':
			if (target === 'table/prices/none') {
				throw new CoveyError('NotFound', target, { platform: true });
			}
			return { body: Buffer.from('{"price":4}'), attributes: [['covey-revision', '7'], ['note', 'x']] };
		case 'list':
			return { body: Buffer.from(JSON.stringify(options['covey-after'] === '' ?
				{ items: [{ key: 'a', revision: 1, modified: 5, size: 1, value: 'MQ==' }], next: 'a' } :
				{ items: [{ key: 'b', revision: 2, modified: 5, size: 1 }] })) };
		}
		return { body: Buffer.alloc(0), attributes: [['covey-id', 'id-1'], ['covey-revision', '8']] };
	} });
	await withContext(context, async () => {
		assert.equal(await queue('orders').send({ id: 7 }, { key: 'k', delay: 1500, type: 'placed', attributes: { a: 1 } }), 'id-1');
		assert.equal(await submit('report', 'now', { dedup: 'd' }), 'id-1');
		const item = await table('prices').get('egg');
		assert.deepEqual([item.key, item.revision, item.json(), item.attributes], ['egg', 7, { price: 4 }, { note: 'x' }]);
		assert.equal(await table('prices').get('none'), undefined);
		assert.equal(await table('prices').put('egg', 5, { revision: 7, ttl: 1000 }), 8);
		await bucket('pictures').delete('a.png');
		const keys = [];
		for await (const i of table('prices').list()) {
			keys.push([i.key, i.text()]);
		}
		assert.deepEqual(keys, [['a', '1'], ['b', '']]);
	});
	assert.deepEqual(asked[0], ['send', 'queue/orders', '{"id":7}', { a: '1', type: 'placed', 'covey-key': 'k', 'covey-delay': '1500' }]);
	assert.deepEqual(asked[1], ['submit', 'report', 'now', { 'covey-dedup': 'd' }]);
	assert.deepEqual(asked[4], ['put', 'table/prices/egg', '5', { 'covey-revision': '7', 'covey-ttl': '1000' }]);
	await assert.rejects(topic('news').send('x'), /send topic\/news: there is no node/);
});

test('log output is human-readable outside a node', () => {
	const script = `const { log, testContext } = require('covey');
		log.warn('stock is low', { item: 1n }); testContext().log.info(new TypeError('x').message); log.error(Symbol.iterator);`;
	const { stderr } = spawnSync(process.execPath, ['-e', script], { encoding: 'utf8' });
	assert.equal(stderr, 'warn: stock is low {"item":"1"}\ninfo: x\nerror: Symbol(Symbol.iterator)\n');
	assert.equal(typeof log.trace, 'function');
});

test('a rounded integer is refused, and a version without exact values reports it once', (t) => {
	const { decode } = createRequire(import.meta.url)('./node_modules/covey/invoke.js');
	const written = t.mock.method(process.stderr, 'write', () => true).mock;
	const parse = (text) => decode(Buffer.from(text), 'application/json');
	parse('[9007199254740991, 0.30000000000000004, 100000000000000000000, "an \\" id 9007199254740993 in text"]');
	assert.throws(() => parse('{"id":-9007199254740993}'), RangeError);
	assert.equal(written.callCount(), 0);
	const shared = createRequire(import.meta.url)('./node_modules/covey/shared.js');
	shared.host = { exactValues: false, write: (line) => process.stderr.write(line) };
	t.after(() => { shared.host = undefined; });
	assert.deepEqual(decode(Buffer.from('[1]'), 'application/octet-stream'), [1]);
	assert.equal(decode(Buffer.from('1'), 'application/octet-stream; type=bytes'), 1);
	parse('{"id":-9007199254740993}');
	parse('{"id":9007199254740993}');
	assert.equal(written.callCount(), 1);
});

// The conformance suite in test/e2e compares the fake with a real cluster. This covers what only a fake has.
test('a fake cluster shows each call, and runs it on request', async (t) => {
	const countdown = async (n, context) => {
		await context.progress('working');
		return n > 0 ? submit('countdown', n - 1) : new Map([[1, 2]]);
	};
	const cluster = covey.fakeCluster({ functions: { countdown } });
	t.after(() => cluster.close());
	await new covey.Client({ address: 'unused.invalid' }).newFunction('countdown').submit(2, { group: 7, priority: 'low', key: 'k', delay: 1000 });
	const [{ target, payload, group, priority, key, delay, status }] = cluster.calls;
	assert.deepEqual([target, payload, group, priority, key, delay, status], ['countdown', 2, '7', 'low', 'k', 1000, 'waiting']);
	await assert.rejects(covey.select({ function: 'countdown', group: undefined }).cancel(), { type: 'InvalidRequest' });
	await assert.rejects(covey.select({ function: 'countdown', gruop: '7' }).cancel(), TypeError);
	assert.equal(await cluster.run(), 3);
	assert.deepEqual(cluster.calls.map((call) => [call.status, call.error?.type, call.progress]).at(-1), ['failed', 'BadResult', 'working']);
});

test('a cancelled call runs until its handler stops', async (t) => {
	const seen = [];
	const report = async (_, { requestId }) => seen.push(await covey.cancel(requestId), await covey.status(requestId));
	const cluster = covey.fakeCluster({ functions: { report } });
	t.after(() => cluster.close());
	await assert.rejects(covey.wait(await submit('report')), { type: 'Cancelled' });
	assert.deepEqual([seen[0], seen[1].status, seen[1].cancelling], [true, 'running', true]);
});

test('the name of a group selects no app', async (t) => {
	const cluster = covey.fakeCluster({ functions: { report: () => 1 } });
	t.after(() => cluster.close());
	await assert.rejects(covey.group('g2@shop').wait(), { type: 'NotFound', message: /write group\('g2', \{ app: 'shop' \}\)/ });
	assert.equal((await covey.group('g2@shop', { app: 'default' }).wait()).total, 0);
	assert.equal((await covey.group('ann@example.com').wait()).total, 0);
	await covey.submit('report', {}, { group: 'g2@shop' });
	assert.equal((await covey.group('g2@shop').wait()).total, 1);
});

test('a delay may be a time', async (t) => {
	const cluster = covey.fakeCluster({ functions: { report: () => 1 } });
	t.after(() => cluster.close());
	const delay = new Date(Date.now() + 3_600_000);
	await covey.submit('report', {}, { delay });
	await covey.submitAll('report', [1], { delay });
	await covey.submit('report', {}, { delay: new Date(0) });
	await assert.rejects(covey.submit('report', {}, { delay: new Date('soon') }), { type: 'InvalidRequest', message: /not Invalid Date/ });
	assert.deepEqual(cluster.calls.map((call) => Math.round(call.delay / 600_000)), [6, 6, 0]);
});

// startNode returns a client of a server that answers each request with the connection's port as its id.
async function startNode(t) {
	const node = createServer((request, response) => {
		response.setHeader('X-Covey-Request-Id', '1').setHeader('Content-Type', 'application/json').end(`{"id": "${request.socket.remotePort}"}`);
	});
	node.keepAliveTimeout = 0;
	await once(node.listen(0, '127.0.0.1'), 'listening');
	t.after(() => node.close().closeAllConnections());
	return new covey.Client({ address: `127.0.0.1:${node.address().port}`, token: 'token' });
}

// block acts as 78 seconds of synchronous work, during which no timer runs.
function block(t) {
	const now = performance.now.bind(performance);
	t.mock.method(performance, 'now', () => now() + 78_000);
}

test('a connection that has aged during synchronous work is not reused', async (t) => {
	const client = await startNode(t);
	const port = async () => {
		await new Promise(setImmediate); // The last connection returns to its pool.
		return (await client.invoke('task')).id;
	};
	const first = await port();
	assert.equal(await port(), first);
	block(t);
	assert.notEqual(await port(), first);
});

test('synchronous work before a submission is sent does not use up its time', async (t) => {
	const submitted = (await startNode(t)).submit('task');
	block(t);
	assert.match(await submitted, /^\d+$/);
});
