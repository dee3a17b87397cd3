// Submits inside a transaction. internal/outbox describes the table.
'use strict';

const { randomBytes } = process.getBuiltinModule?.('node:crypto') ?? require('node:crypto');
const { checkCall, demand, limit, maxBody } = require('./checks.js');
const { callOptions } = require('./options_gen.js');
const { checkAttributes, submission } = require('./packed.js');
const { cut, fromEnvironment } = require('./remote.js');
const shared = require('./shared.js');
const { currentTrace } = require('./telemetry.js');

/**
 * @typedef {{ body: Uint8Array, contentType: string, options: unknown[][] }} Call Its options include its attributes.
 * @typedef {[app: string, name: string, id: string, options: string, payload: Buffer]} Row
 */

// An INSERT ends at either limit.
const [rowsAtOnce, bytesAtOnce] = [1000, 16 << 20];
const [maxName, maxAttributes, maxOptions] = [256, 32 << 10, 64 << 10];

const newId = () => `tx-${Date.now().toString(16)}${randomBytes(11).toString('hex').slice(0, 21)}`;

/**
 * Makes calls part of a transaction. All are checked first, because a refused INSERT would abort it.
 * @type {(remote: any, tx: unknown, target: string, calls: Call[]) => Promise<import('./packed.js').Receipt[]>}
 */
async function insert(remote, tx, target, calls) {
	const execute = executorOf(tx);
	const [app, name] = resolve(remote, target);
	/** @type {Row[]} */
	const rows = calls.map((call) => [app, name, newId(), optionsOf(call, app, name), Buffer.from(call.body)]);
	for (const chunk of chunks(rows)) {
		const values = chunk.map((row, i) => `(${row.map((_, j) => `$${i * row.length + j + 1}`).join(', ')})`);
		await execute(`INSERT INTO covey_outbox (app, name, id, options, payload) VALUES ${values.join(', ')}`, chunk.flat());
	}
	return rows.map(([, , id]) => ({ id, duplicate: false }));
}

/**
 * pg's Pool and Prisma's own client are refused, because they would insert on another connection than the transaction's.
 * @type {(tx: any) => (statement: string, values: unknown[]) => Promise<unknown>}
 */
function executorOf(tx) {
	if (typeof tx.query === 'function' && typeof tx.escapeLiteral === 'function') {
		return (statement, values) => tx.query(statement, values);
	}
	if (typeof tx.$executeRawUnsafe === 'function' && tx.$connect === undefined) {
		return (statement, values) => tx.$executeRawUnsafe(statement, ...values);
	}
	throw new TypeError("tx must be a client of pg, as from pool.connect(), or the argument of Prisma's $transaction(async (tx) => {})");
}

/**
 * Returns the app and the NAME[:QUALIFIER] of NAME[@APP][:QUALIFIER].
 * @type {(remote: any, target: string) => [string, string]}
 */
function resolve(remote, target) {
	demand(!target.includes('/'), 'a name cannot contain a slash; for another app, write NAME@APP');
	const [unqualified, qualifier] = cut(target, ':');
	const [name, app] = cut(unqualified, '@');
	demand(name !== '', `${JSON.stringify(target)} is not a valid name`);
	limit('the name', Buffer.byteLength(target), maxName);
	const own = (remote ?? shared.storage.getStore())?.app || fromEnvironment.app;
	return [app || own, qualifier ? `${name}:${qualifier}` : name];
}

/**
 * Returns a row's options, with what it inherits from the running call.
 * @type {(call: Call, app: string, name: string) => string}
 */
function optionsOf({ body, contentType, options }, app, name) {
	const pairs = options.filter(([, value]) => value !== undefined && value !== null).map((pair) => pair.map(String));
	const attributes = Object.fromEntries(pairs.filter(([key]) => !callOptions.has(key)));
	demand(!('covey-retry-id' in attributes), 'retryId repeats a submission that had no tx, so it cannot have one');
	demand(!/\p{Cc}/u.test(contentType), `${JSON.stringify(contentType)} is not a content type`);
	checkAttributes(attributes);
	const fields = submission(body, contentType, Object.fromEntries(pairs));
	checkCall({ ...fields, target: name, key: fields.order_key, priority: fields.priority || 'normal', delay: fields.delay_ms ?? 0 });
	limit('the payload', body.length, maxBody);
	limit('the text of the attributes', Buffer.byteLength(Object.entries(attributes).flat().join('')), maxAttributes);

	const context = shared.storage.getStore();
	if (context?.app === app && !fields.no_group) {
		fields.group ??= context.group;
	}
	const all = {
		...fields, size: 0, no_group: false, attributes: Object.keys(attributes).length > 0 && attributes,
		trace: currentTrace() ?? context?.trace, parent: context?.task || context?.function, depth: context?.depth,
	};
	const text = JSON.stringify(Object.fromEntries(Object.entries(all).filter(([, value]) => value)));
	limit('the JSON of the options', Buffer.byteLength(text), maxOptions);
	return text;
}

/**
 * @param {Row[]} rows
 * @returns {Generator<Row[]>}
 */
function* chunks(rows) {
	let chunk = [];
	let size = 0;
	for (const row of rows) {
		chunk.push(row);
		size += row.reduce((sum, value) => sum + value.length, 0);
		if (chunk.length === rowsAtOnce || size >= bytesAtOnce) {
			yield chunk;
			chunk = [];
			size = 0;
		}
	}
	if (chunk.length > 0) {
		yield chunk;
	}
}

module.exports = { insert };
