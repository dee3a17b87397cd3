// Tests submissions in the transactions of pg and Prisma. DATABASE_URL names a PostgreSQL, and MIGRATION creates the outbox.
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { PrismaPg } from '@prisma/adapter-pg';
import { Client, fakeCluster, submit, submitAll, task, testContext, use, withContext } from 'covey';
import pg from 'pg';
import generated from './prisma/index.js';

const connectionString = process.env.DATABASE_URL;
const pool = new pg.Pool({ connectionString });
const prisma = new generated.PrismaClient({ adapter: new PrismaPg({ connectionString }) });
const client = await pool.connect();
await pool.query(process.env.MIGRATION);
after(async () => {
	client.release();
	await pool.query('DROP TABLE covey_outbox');
	await Promise.all([pool.end(), prisma.$disconnect()]);
});

// take removes the committed rows, and returns them in order.
async function take() {
	const text = 'WITH gone AS (DELETE FROM covey_outbox RETURNING *) SELECT id, app, name, options::json, payload FROM gone ORDER BY seq';
	return (await pool.query(text)).rows;
}
const takenIDs = async () => (await take()).map(({ id }) => id);

const ship = task('ship', async ({ order }) => order);
const json = { content_type: 'application/json' };
const awkward = `it's 100% %s $1 ? \\ " é`;
const binary = Buffer.from(Array.from({ length: 256 }, (_, i) => i));

const transactions = {
	async pg(work) {
		await client.query('BEGIN');
		try {
			return await work(client);
		} catch (err) {
			await client.query('ROLLBACK');
			throw err;
		} finally {
			await client.query('COMMIT');
		}
	},
	Prisma: (work) => prisma.$transaction(work, { maxWait: 60_000, timeout: 60_000 }),
};

for (const [library, transaction] of Object.entries(transactions)) {
	test(`${library}: a commit leaves the rows, and a rollback none`, async () => {
		const submitSome = async (tx) => {
			const ids = [await submit('f', awkward, { dedup: awkward, tx }), ...await submitAll('f', [binary, new Uint8Array(0), undefined], { tx })];
			ids.push(await ship.submit({ order: 1 }, { tx }), ...await ship.submitAll([{ order: 2 }], { tx }));
			assert.deepEqual(await take(), []);
			return ids;
		};
		await assert.rejects(transaction((tx) => submitSome(tx).then(() => Promise.reject(new Error('undo')))), /undo/);
		const ids = await transaction(submitSome);
		const bytes = { content_type: 'application/octet-stream' };
		assert.deepEqual(await take(), [
			['f', { content_type: 'text/plain; charset=utf-8', dedup: awkward }, awkward], ['f', bytes, binary], ['f', bytes, ''], ['f', {}, ''],
			['ship', json, '{"order":1}'], ['ship', json, '{"order":2}'],
		].map(([name, options, payload], i) => ({ id: ids[i], app: 'default', name, options, payload: Buffer.from(payload) })));
	});

	test(`${library}: many calls keep their order`, async () => {
		for (const payloads of [[], Array.from({ length: 14_000 }, (_, i) => i), Array(4).fill(Buffer.alloc(6 << 20))]) {
			const ids = await transaction((tx) => submitAll('f', payloads, { tx }));
			assert.equal(ids.length, payloads.length);
			assert.deepEqual(await takenIDs(), ids);
		}
	});
}

test('what is no transaction is refused', async () => {
	for (const tx of [pool, prisma, true, connectionString]) {
		await assert.rejects(submit('f', 1, { tx }), { name: 'TypeError', message: /^tx must be/ });
	}
});

test('a row has the options, and what middleware adds', async (t) => {
	use('language', {
		submit(submission, next) {
			submission.options.attributes.language = 'de';
			return next();
		},
	});
	t.after(() => use('language', {}));
	const same = { group: 'acme', priority: 'low', dedup: 'd', replace: true };
	const { id, duplicate } = await ship.submit({}, { ...same, key: 'k', delay: 2000, attributes: { n: 1 }, receipt: true, tx: client });
	assert.match(id, /^tx-[0-9a-f]{32}$/);
	assert.equal(duplicate, false);
	assert.deepEqual((await take())[0].options, { ...json, ...same, order_key: 'k', delay_ms: 2000, attributes: { n: '1', language: 'de' } });
});

test('a row has unique and after, which are checked first', async () => {
	const options = { unique: 'u', after: 'g' };
	await ship.submit({}, { ...options, tx: client });
	await submitAll('f', [{}], { after: 'g', each: () => ({ unique: 'u' }), tx: client });
	for (const invalid of [{ unique: 'k'.repeat(4097) }, { unique: 'u', dedup: 'd', replace: true }, { after: '..' }]) {
		await assert.rejects(submit('f', 1, { ...invalid, tx: client }), { type: 'InvalidRequest' });
	}
	assert.deepEqual((await take()).map((row) => row.options), Array(2).fill({ ...json, ...options }));
});

test('a row names its app', async (t) => {
	process.env.COVEY_APP = 'shop';
	t.after(() => delete process.env.COVEY_APP);
	await submit('f:live', 1, { tx: client });
	await submit('f@mail:3', 1, { tx: client });
	await new Client({ app: 'own' }).submit('f', 1, { tx: client });
	assert.deepEqual((await take()).map(({ app, name }) => [app, name]), [['shop', 'f:live'], ['mail', 'f:3'], ['own', 'f']]);
});

test('a row inherits from the running call', async () => {
	const context = testContext({ app: 'shop', function: 'worker', task: 'pack', depth: 2, trace: 'trace', group: 'acme' });
	for (const [name, group] of [['f'], ['f', 'other'], ['f', ''], ['f@mail']]) {
		await withContext(context, () => submit(name, 1, { group, tx: client }));
	}
	const always = { ...json, parent: 'pack', depth: 2, trace: 'trace' };
	assert.deepEqual((await take()).map(({ app, options }) => [app, options]), [
		['shop', { ...always, group: 'acme' }], ['shop', { ...always, group: 'other' }], ['shop', always], ['mail', always],
	]);
});

test('an invalid call inserts nothing, and spares the transaction', async () => {
	const refusal = { type: /InvalidRequest|TooLarge/ };
	const valid = await transactions.pg(async (tx) => {
		for (const options of [{ priority: 'top' }, { replace: true }, { group: '..' }, { key: 'k'.repeat(4097) }, { delay: 367 * 86_400_000 }]) {
			await assert.rejects(submitAll('f', [...Array(1000).fill({}), options], { each: (own) => own, tx }), refusal);
		}
		for (const options of [{ attributes: { A: 1 } }, { attributes: { a: 'x'.repeat(40_000) } }, { contentType: 'a\nb' }, { retryId: '0'.repeat(26) }]) {
			await assert.rejects(submit('f', 1, { ...options, tx }), refusal);
		}
		for (const [name, payload] of [['shop/f'], [''], ['f'.repeat(257)], ['f', Buffer.alloc((6 << 20) + 1)]]) {
			await assert.rejects(submit(name, payload, { tx }), refusal);
		}
		return submit('f', 1, { tx });
	});
	assert.deepEqual(await takenIDs(), [valid]);
});

test('a fake and COVEY_EAGER take the call', async (t) => {
	const cluster = fakeCluster();
	await ship.submit({ order: 1 }, { tx: client });
	await ship.submitAll([{ order: 2 }], { tx: client });
	cluster.close();
	assert.equal(cluster.calls.length, 2);
	process.env.COVEY_EAGER = '1';
	t.after(() => delete process.env.COVEY_EAGER);
	assert.equal(await ship.wait(await ship.submit({ order: 3 }, { tx: client })), 3);
	assert.deepEqual(await take(), []);
});
