// Tests tasks without a node: their inputs, their middleware, the fake and COVEY_EAGER.
import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import test from 'node:test';
import * as v from 'valibot';
import { z } from 'zod';
import { fakeCluster, group, newFunction, progress, queue, schedule, submit, task, testContext, use, wait, withContext } from 'covey';

function openCluster(t, options) {
	const cluster = fakeCluster(options);
	t.after(() => cluster.close());
	return cluster;
}

function useDuring(t, name, hooks) {
	use(name, hooks);
	t.after(() => use(name, {}));
}

// carry returns a function that submits an input, and resolves to what the handler has got.
function carry(options = {}) {
	let got;
	const carrier = task('carrier', options, (input) => void (got = [input]));
	return async (input) => {
		await carrier.wait(await carrier.submit(input));
		return got[0];
	};
}

class Point {
	x = 1;
}

test('one declaration is the handler and the call', async (t) => {
	const cluster = openCluster(t);
	const double = task('double', { attempts: 5 }, async (n, context) => ({ n: 2 * n, task: context.task }));
	const id = await double.submit(4, { group: 'acme', priority: 'high' });
	assert.deepEqual(cluster.calls.map(({ target, payload, group, status }) => [target, payload, group, status]), [['double', 4, 'acme', 'waiting']]);
	assert.deepEqual(await double.wait(id), { n: 8, task: 'double' });
	assert.equal((await wait(await submit('double', 5))).n, 10);
	assert.equal((await double.submit(1, { receipt: true })).duplicate, false);
	const ids = await double.submitAll(new Set([1, 2]), { each: (n) => ({ group: `of ${n}` }) });
	assert.deepEqual(cluster.calls.slice(-2).map((call) => [call.id, call.group]), [[ids[0], 'of 1'], [ids[1], 'of 2']]);
	await assert.rejects(double.submitAll('12'), /for one payload, use submit/);
	await assert.rejects(double.submit(1, { dealy: 1 }), /no option dealy/);
});

test("a test's function takes the place of a task", async (t) => {
	const replaced = task('replaced', () => 'task');
	openCluster(t, { functions: { replaced: () => 'stub' } });
	assert.equal(await replaced.wait(await replaced.submit()), 'stub');
});

test('a declaration is checked', () => {
	for (const [options, message] of [
		[{ retries: 3 }, /no option retries/], [{ attempts: 0 }, /attempts must be a whole number above 0, not 0/], [{ timeout: '5m' }, /milliseconds.*"5m"/],
		[{ priority: 1 }, /high, normal, low/], [{ rate: NaN }, /rate must be/], [{ schema: {} }, /Standard Schema/],
	]) {
		assert.throws(() => task('bad', options, () => {}), message);
	}
	assert.throws(() => task('bad', {}), /needs a name and a handler/);
	assert.throws(() => use('bad', { call() {} }), /no option call/);
});

test('what JSON keeps arrives without a schema', async (t) => {
	openCluster(t);
	const send = carry();
	for (const input of [undefined, null, '', 'Zoë', '{"a": 1}', '\ud800', 0, 1e21, false, [], { a: [{ b: null }] }]) {
		assert.deepEqual(await send(input), input);
	}
	assert.deepEqual(await send({ a: 1, absent: undefined }), { a: 1 });
});

test('what JSON would change is refused without a schema', async (t) => {
	const cluster = openCluster(t);
	const send = carry();
	const values = [new Date(), new Map(), new Set([1]), 1n, new Point(), new URL('https://example.com'), Buffer.from('a'), NaN, () => {}, Promise.resolve(), /a/];
	for (const value of values) {
		await assert.rejects(send({ list: [{ value }] }), { type: 'InvalidInput', message: /^task carrier: input\.list\[0\]\.value is / });
		await assert.rejects(send(value), { type: 'InvalidInput', message: /input is / });
	}
	await assert.rejects(send([undefined]), /input\[0\] is undefined/);
	const loop = {};
	loop.self = loop;
	await assert.rejects(send(loop), { type: 'InvalidInput', message: /circular/ });
	await assert.rejects(task('many', () => {}).submitAll([1, new Date()]), { type: 'InvalidInput' });
	assert.deepEqual(cluster.calls, []);
});

const schemas = {
	zod: z.object({ width: z.number(), at: z.array(z.date().nullable()), cents: z.bigint(), note: z.string(), extra: z.any().optional() }),
	valibot: v.object({ width: v.number(), at: v.array(v.nullable(v.date())), cents: v.bigint(), note: v.string(), extra: v.optional(v.any()) }),
};

for (const [library, schema] of Object.entries(schemas)) {
	test(`a schema of ${library} checks and restores the input`, async (t) => {
		const cluster = openCluster(t);
		const send = carry({ schema });
		const input = { width: 3, at: [new Date(), null, new Date(0)], cents: -(2n ** 70n), note: new Date().toISOString() };
		assert.deepEqual(await send(input), input);
		await assert.rejects(send({ ...input, width: '3' }), { type: 'InvalidInput', message: /input\.width: / });
		await assert.rejects(send({ ...input, extra: new Date() }), /input\.extra is of the type Date, which the schema does not restore/);
		assert.equal(cluster.calls.length, 1);
		const stale = await submit('carrier', { ...cluster.calls[0].payload, width: '3' });
		await assert.rejects(wait(stale), { type: 'InvalidInput', final: true, message: /^task carrier: input\.width: [^;]*$/ });
	});
}

test('a schema may convert, fill in and wait', async (t) => {
	openCluster(t);
	const url = z.union([z.string(), z.instanceof(URL)]).transform((given) => new URL(given));
	const now = new Date();
	assert.equal((await carry({ schema: url })(new URL('https://example.com/a'))).pathname, '/a');
	assert.deepEqual(await carry({ schema: z.coerce.date() })(now), now);
	assert.deepEqual((await carry({ schema: z.object({ now: z.date(), luck: z.number().default(Math.random) }) })({ now })).now, now);
	assert.deepEqual(await carry({ schema: z.object({ x: z.number() }) })(new Point()), { x: 1 });
	await assert.rejects(carry({ schema: z.number().refine(async (n) => n > 1, 'too small') })(1), /input: too small/);
	await assert.rejects(carry({ schema: z.union([z.string(), z.date()]) })(now), /does not restore/);
	await assert.rejects(carry({ schema: z.set(z.number()) })(new Set([1])), /of the type Set/);
});

test('calls with a key keep their order while their inputs are checked', async (t) => {
	const cluster = openCluster(t);
	const ordered = task('ordered', { schema: z.number().refine((n) => n > 1 || new Promise((resolve) => setImmediate(resolve, true))) }, () => {});
	await Promise.all([1, 2, 3].map((n) => ordered.submit(n, { key: 'k' })));
	assert.deepEqual(cluster.calls.map((call) => call.payload), [1, 2, 3]);
});

test('middleware runs around submissions and calls, once for each name', async (t) => {
	openCluster(t);
	const seen = [];
	const noting = (name) => async ({ task }, next) => {
		seen.push(`${name} ${task}`);
		return next().finally(() => seen.push(`/${name}`));
	};
	useDuring(t, 'outer', { submit: noting('replaced') });
	useDuring(t, 'tenant', {
		submit(submission, next) {
			submission.options.attributes.tenant = 'acme';
			return noting('inner')(submission, next);
		},
		async run(call, next) {
			call.input += 1;
			return [call.context.attributes.tenant, await next().catch((err) => err.message)];
		},
	});
	useDuring(t, 'outer', { submit: noting('outer'), run: noting('run') });
	const failing = task('failing', (n) => assert.fail(`got ${n}`));
	const options = { attributes: {} };
	assert.deepEqual(await failing.wait(await failing.submit(1, options)), ['acme', 'got 2']);
	assert.deepEqual(seen, ['outer failing', 'inner failing', '/inner', '/outer', 'run failing', '/run']);
	assert.deepEqual(options, { attributes: {} });
	assert.deepEqual(await failing.wait((await failing.submitAll([5, 6]))[1]), ['acme', 'got 7']);
});

test('a module and the SDK may be loaded twice', async (t) => {
	const require = createRequire(import.meta.url);
	Object.keys(require.cache).filter((file) => file.includes('/covey/')).forEach((file) => delete require.cache[file]);
	const other = require('covey');
	assert.notEqual(other.task, task);
	openCluster(t);
	useDuring(t, 'shared', { run: async (_, next) => `${await next()}!` });
	for (const copy of [task, other.task].map((declare) => declare('twice', (name) => name))) {
		assert.equal(await copy.wait(await copy.submit('hi')), 'hi!');
	}
});

test('COVEY_EAGER runs a task before submit resolves', async (t) => {
	const ran = [];
	const child = task('child', { schema: z.date() }, (at) => void ran.push(at.getTime()));
	const parent = task('parent', async (times) => (await child.submitAll(times.map((ms) => new Date(ms)), { delay: 86_400_000, key: 'k' })).length);
	await assert.rejects(parent.submit([1]), { type: 'NotConfigured' });
	process.env.COVEY_EAGER = '1';
	t.after(() => delete process.env.COVEY_EAGER);
	useDuring(t, 'noting', { run: (call, next) => ran.push(call.task) && next() });
	const id = await parent.submit([1, 2]);
	assert.deepEqual(ran, ['parent', 'child', 1, 'child', 2]);
	assert.equal(await parent.wait(id), 2);
	await assert.rejects(parent.submit([new Date()]), { type: 'InvalidInput' });
	const broken = task('broken', (n) => n.toFixed(-1));
	await assert.rejects(broken.submit(1), RangeError);
	await assert.rejects(broken.submitAll([1, 2]), RangeError);
	assert.notEqual(await parent.submit([], { dedup: 'same' }), await parent.submit([], { dedup: 'same' }));
	const reporting = task('reporting', () => progress(1).then(() => submit('elsewhere')));
	await assert.rejects(reporting.submit(), { type: 'NotConfigured', message: /^submit elsewhere/ });
});

const daily = '0 6 * * *';

async function listed(iterable) {
	const all = [];
	for await (const item of iterable) {
		all.push(item);
	}
	return all;
}

test("a task's schedule keeps its input and its options, and runs no middleware", async (t) => {
	const cluster = openCluster(t);
	useDuring(t, 'failing', { submit: () => assert.fail('middleware has run') });
	const digest = task('digest', { schema: z.object({ since: z.date() }) }, () => {});
	const input = { since: new Date(0) };
	await withContext(testContext({ group: 'acme' }), () => digest.schedule('new', daily, input, { zone: 'Asia/Tokyo', key: 'order', unique: 'one' }));
	await schedule('digest', 'old', daily, { day: 1 });
	const [first, second] = await listed(digest.schedules());
	assert.deepEqual(first, {
		key: 'new', cron: daily, zone: 'Asia/Tokyo', payload: input, next: undefined, last: undefined, problem: '',
		group: '', priority: 'normal', orderKey: 'order', unique: 'one', attributes: {},
	});
	assert.deepEqual(second.payload, { day: 1 });
	assert.equal(await cluster.run(), 0);
	assert.deepEqual([await digest.unschedule('new'), await digest.unschedule('new')], [true, false]);
});

test('a mistake stores no schedule', async (t) => {
	openCluster(t);
	const digest = task('digest', { schema: z.number() }, () => {});
	await assert.rejects(digest.schedule('a', daily, 'one'), { type: 'InvalidInput' });
	for (const name of ['after', 'dedup', 'delay', 'replace', 'tx']) {
		await assert.rejects(digest.schedule('a', daily, 1, { [name]: 1 }), new RegExp(`no option ${name}`));
	}
	for (const key of [undefined, '', '\ud800', 'k'.repeat(257)]) {
		await assert.rejects(digest.schedule(key, daily, 1), /key must be 1 to 256 bytes/);
	}
	assert.deepEqual(await listed(digest.schedules()), []);
});

test("a schedule's payload keeps its type", async (t) => {
	openCluster(t, { functions: ['plain'] });
	const plain = newFunction('plain');
	const payloads = [undefined, null, '', 'text', Buffer.from('{}'), [1]];
	await Promise.all(payloads.map((payload, n) => plain.schedule(String(n), daily, payload)));
	assert.deepEqual((await listed(plain.schedules())).map(({ payload }) => payload), payloads);
	assert.equal(await plain.unschedule('0'), true);
});

const part = task('part', (n) => n.toFixed(n));
const total = task('total', (_, { after }) => Object.values(after));

test('a wait runs a chain of groups, and nothing else', async (t) => {
	const cluster = openCluster(t);
	await part.submit(1);
	await part.submit(1, { key: 'k' });
	await part.submitAll([-1, 1], { group: 'first one', key: 'k' });
	const middle = await total.submit(undefined, { group: 'second', after: 'first one' });
	const last = await total.submit(undefined, { after: 'second', priority: 'high' });
	assert.deepEqual([await total.wait(last), await total.wait(middle)], [['second', 1, 0, 0], ['first one', 1, 1, 0]]);
	assert.equal(cluster.calls[0].status, 'waiting');
	const early = await total.submit(undefined, { after: 'empty' });
	await part.submit(1, { group: 'empty' });
	assert.deepEqual(await total.wait(early), ['empty', 0, 0, 0]);
});

test('a handler does not wait for what follows its group', async (t) => {
	openCluster(t);
	const split = task('split', async () => {
		await part.submit(1);
		return [await total.submit(undefined, { after: 'upload' }), (await group('upload').wait({ timeout: 60_000 })).succeeded];
	});
	const [follower, succeeded] = await split.wait(await split.submit(undefined, { group: 'upload' }));
	assert.deepEqual([succeeded, await total.wait(follower)], [1, ['upload', 2, 0, 0]]);
});

test('a unique key belongs to one task, and a message has none', async (t) => {
	openCluster(t, { sources: ['queue/mail'] });
	const [first, second] = await part.submitAll([1, 2], { each: () => ({ unique: 'k' }), receipt: true });
	assert.deepEqual([first.duplicate, second], [false, { id: first.id, duplicate: true }]);
	assert.equal((await total.submit(undefined, { unique: 'k', receipt: true })).duplicate, false);
	await assert.rejects(queue('mail').send(1, { unique: 'k' }), /no option unique/);
	await assert.rejects(queue('mail').send(1, { after: 'g' }), /no option after/);
});

test('COVEY_EAGER counts groups and keeps schedules', async (t) => {
	process.env.COVEY_EAGER = '1';
	t.after(() => delete process.env.COVEY_EAGER);
	await assert.rejects(part.submit(-1, { group: 'parts', unique: 'k' }), RangeError);
	await part.submit(1, { group: 'parts', unique: 'k' });
	assert.deepEqual(await total.wait(await total.submit(undefined, { after: 'parts' })), ['parts', 1, 1, 0]);
	await part.schedule('a', daily, 1);
	assert.deepEqual([(await listed(part.schedules())).length, await part.unschedule('a')], [1, true]);
});

test('the context reads how a group has ended', () => {
	assert.deepEqual(testContext({ attributes: { 'covey-after': '3 2 1 a 4 b' } }).after, { group: 'a 4 b', succeeded: 3, failed: 2, cancelled: 1 });
	assert.equal(testContext().after, undefined);
});
