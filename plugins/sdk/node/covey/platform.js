// Submissions, queues, topics, buses, streams, tables and buckets. calls.js has what fewer functions need.
'use strict';

const shared = require('./shared.js');
const { CoveyError } = require('./errors.js');
const { backend, checkOptions, encode, isEager, parseValue, within } = require('./invoke.js');
const { isExact, strictJSON } = require('./json.js');

const emptyBody = { body: Buffer.alloc(0), contentType: '' };
// How much of a large object one host call transfers.
const partSize = 5 << 20;
const eventOptions = ['attributes', 'contentType', 'dedup', 'delay', 'group', 'key', 'priority', 'replace', 'type'];
const callOptions = [...eventOptions, 'after', 'unique'];

// ask makes a host call, labelled with the async context. options holds [name, value] pairs;
// undefined and null values are omitted. remote is a Client's cluster, or undefined.
async function ask(remote, op, target, { body, contentType }, options = [], signal, timeout) {
	const context = shared.storage.getStore();
	const attributes = options.filter(([, value]) => value !== undefined && value !== null).map(([name, value]) => [name, String(value)]);
	let reply;
	if (Object.hasOwn(context ?? {}, 'platform')) {
		reply = await context.platform(op, target, Buffer.from(body), Object.fromEntries(attributes)); // A test stub.
	} else {
		const trace = op.startsWith('submit') && require('./telemetry.js').currentTrace();
		if (trace) {
			attributes.push(['covey-trace', trace]);
		}
		reply = await backend(remote, context, `${op} ${target}`).ask(context, op, target, body, { contentType, attributes, signal, timeout });
	}
	return { body: Buffer.from(reply.body ?? ''), contentType: reply.contentType ?? '', metadata: Object.fromEntries(reply.attributes ?? []) };
}

// optionsOf returns the pairs for the options of a submitted call or an event.
function optionsOf({ type, key, dedup, delay, group, priority, replace, unique, after, attributes = {} }) {
	const delayMs = delay instanceof Date ? Math.max(delay.getTime() - Date.now(), 0) : delay;
	if (delayMs !== undefined && !(delayMs >= 0 && delayMs < 1e15)) {
		throw new CoveyError('InvalidRequest', `a delay must be a Date, or a number of milliseconds from 0 up, not ${delay}`, { platform: true });
	}
	return [
		...Object.entries(attributes), ['type', type], ['covey-key', key], ['covey-dedup', dedup], ['covey-delay', delayMs && Math.round(delayMs)],
		group === '' ? ['covey-no-group', 'true'] : ['covey-group', group], ['covey-priority', priority], ['covey-replace', replace ? 'true' : undefined],
		['covey-unique', unique], ['covey-after', after],
	];
}

// contentOf returns the body and content type of a submitted call or an event.
function contentOf(payload, { contentType }) {
	const encoded = payload === undefined ? emptyBody : encode(payload);
	return { body: encoded.body, contentType: contentType ?? encoded.contentType };
}

/**
 * Reports whether a submission becomes part of a transaction. A stub, a fake and COVEY_EAGER take the call instead.
 * @type {(tx: unknown, name: string) => boolean}
 */
function joins(tx, name) {
	if (tx === undefined || tx === null) {
		return false;
	}
	const isFaked = shared.fake || Object.hasOwn(shared.storage.getStore() ?? {}, 'platform');
	return !isFaked && !(isEager() && shared.tasks?.has(name));
}

// submit stores a call and resolves to its id, or to its receipt if the options ask for that.
async function submit(remote, name, payload, options = {}) {
	checkOptions(options, [...callOptions, 'receipt', 'retryId', 'timeout', 'tx']);
	const pairs = [...optionsOf(options), ['covey-retry-id', options.retryId]];
	const content = contentOf(payload, options);
	if (joins(options.tx, name)) {
		const [receipt] = await require('./outbox.js').insert(remote, options.tx, name, [{ ...content, options: pairs }]);
		return options.receipt ? receipt : receipt.id;
	}
	try {
		const { metadata } = await within(options.timeout, undefined, (signal) => ask(remote, 'submit', name, content, pairs, signal, options.timeout));
		return options.receipt ? receiptOf(metadata) : receiptOf(metadata).id;
	} catch (err) {
		if (err instanceof CoveyError && err.type === 'Timeout') {
			throw new CoveyError('OutcomeUnknown', `the call may have been stored: ${err.message}`, { platform: true });
		}
		throw err;
	}
}

/** @type {(metadata: Record<string, string>) => { id: string, duplicate: boolean }} */
const receiptOf = (metadata) => ({ id: metadata['covey-id'] ?? '', duplicate: metadata['covey-duplicate'] === 'true' });

class Source {
	#remote;
	#target;

	constructor(remote, kind, name) {
		this.#remote = remote;
		this.#target = `${kind}/${name}`;
	}

	async send(payload, options = {}) {
		checkOptions(options, eventOptions);
		return receiptOf((await ask(this.#remote, 'send', this.#target, contentOf(payload, options), optionsOf(options))).metadata).id;
	}
}

class Item {
	constructor({ key, value, contentType = '', revision, modified, size, attributes = {} }) {
		this.key = key;
		this.value = value;
		this.contentType = contentType;
		this.revision = Number(revision);
		this.modified = new Date(Number(modified));
		this.size = Number(size);
		this.attributes = attributes;
	}

	json() {
		return parseValue(this.text());
	}

	text() {
		return this.value.toString();
	}
}

// A typed table's key may be an object with its attributes.
const keyText = (key) => (typeof key === 'object' ? JSON.stringify(key) : key);

class Store {
	#remote;
	#target;

	constructor(remote, kind, name) {
		this.#remote = remote;
		this.#target = `${kind}/${name}/`;
	}

	async get(key, options = {}) {
		checkOptions(options, ['length', 'offset']);
		let reply;
		try {
			reply = await ask(this.#remote, 'get', this.#target + keyText(key), emptyBody, [
				['covey-offset', options.offset], ['covey-length', options.length], ['covey-strict', isExact() || undefined],
			]);
		} catch (err) {
			if (err.platform && err.type === 'NotFound') {
				return undefined;
			}
			throw err;
		}
		const { body, contentType, metadata } = reply;
		return new Item({
			key, value: body, contentType, revision: metadata['covey-revision'] ?? 0, modified: metadata['covey-modified'] ?? 0,
			size: metadata['covey-size'] ?? body.length,
			attributes: Object.fromEntries(Object.entries(metadata).filter(([name]) => !name.startsWith('covey-'))),
		});
	}

	async put(key, value, options = {}) {
		checkOptions(options, ['attributes', 'contentType', 'revision', 'ttl']);
		const { revision, ttl, contentType, attributes = {} } = options;
		const encoded = encode(value);
		const { metadata } = await ask(this.#remote, 'put', this.#target + keyText(key), { body: encoded.body, contentType: contentType ?? encoded.contentType }, [
			...Object.entries(attributes), ['covey-revision', revision], ['covey-ttl', ttl],
		]);
		return Number(metadata['covey-revision'] ?? 0);
	}

	async delete(key, options = {}) {
		checkOptions(options, ['revision']);
		await ask(this.#remote, 'delete', this.#target + keyText(key), emptyBody, [['covey-revision', options.revision]]);
	}

	async* list(prefix = '') {
		for (let after = ''; after !== undefined;) {
			const { body } = await ask(this.#remote, 'list', this.#target + prefix, emptyBody, [['covey-after', after]]);
			const page = JSON.parse(body.toString());
			for (const item of page.items) {
				yield new Item({ ...item, value: Buffer.from(item.value ?? '', 'base64') });
			}
			after = page.next;
		}
	}
}

class Bucket extends Store {
	#remote;
	#target;

	constructor(remote, name) {
		super(remote, 'bucket', name);
		this.#remote = remote;
		this.#target = `bucket/${name}/`;
	}

	// read resolves to an Item with the first part, and an iterator over all parts.
	async #read(key, range = {}) {
		checkOptions(range, ['length', 'offset']);
		const { offset = 0, length = Infinity } = range;
		const context = shared.storage.getStore(); // A stream may be read from any callback.
		const fetch = (at) => shared.storage.run(context, () => super.get(key, { offset: at, length: Math.min(offset + length - at, partSize) }));
		const item = await fetch(offset);
		async function* chunks() {
			yield item.value;
			for (let at = offset + item.value.length; at < Math.min(offset + length, item.size); at += partSize) {
				const part = await fetch(at);
				if (part?.revision !== item.revision) {
					throw new CoveyError('Conflict', `${key} changed while it was being read`, { platform: true });
				}
				yield part.value;
			}
		}
		return [item, chunks()];
	}

	async get(key, range) {
		const [item, chunks] = await this.#read(key, range);
		if (item?.size > partSize) {
			const all = [];
			for await (const chunk of chunks) {
				all.push(chunk);
			}
			item.value = Buffer.concat(all);
		}
		return item;
	}

	async open(key, range) {
		const [item, chunks] = await this.#read(key, range);
		if (!item) {
			throw new CoveyError('NotFound', `there is no object ${this.#target}${key}`, { platform: true });
		}
		return (process.getBuiltinModule?.('node:stream') ?? require('node:stream')).Readable.from(chunks, { objectMode: false });
	}

	async put(key, value, options = {}) {
		checkOptions(options, ['attributes', 'contentType', 'revision']);
		const { revision, attributes = {} } = options;
		let { contentType } = options;
		if (!value?.[Symbol.asyncIterator]) {
			const encoded = encode(value);
			contentType ??= encoded.contentType;
			if (encoded.body.length < partSize) {
				return super.put(key, encoded.body, { revision, contentType, attributes });
			}
			value = [encoded.body];
		}
		let metadata = {};
		let number = 0;
		const send = (op, body) => ask(this.#remote, op, this.#target + key, { body, contentType: contentType ?? '' }, [
			...Object.entries(attributes), ['covey-revision', revision], ['covey-upload', metadata['covey-upload']], ['covey-part', ++number],
		]);
		try {
			for await (const part of parts(value)) {
				({ metadata } = await send(part.length === partSize ? 'upload' : 'put', part));
			}
		} catch (err) {
			if (metadata['covey-upload']) {
				await send('abort', emptyBody.body).catch(() => {}); // Otherwise the parts expire.
			}
			throw err;
		}
		return Number(metadata['covey-revision'] ?? 0);
	}
}

// parts regroups chunks into full parts, followed by a shorter one that may be empty. They
// share one buffer.
async function* parts(chunks) {
	const part = Buffer.allocUnsafe(partSize);
	let filled = 0;
	for await (const chunk of chunks) {
		for (let rest = encode(chunk).body; rest.length > 0;) {
			const n = Math.min(rest.length, partSize - filled);
			part.set(rest.subarray(0, n), filled);
			rest = rest.subarray(n);
			filled = (filled + n) % partSize;
			if (filled === 0) {
				yield part;
			}
		}
	}
	yield part.subarray(0, filled);
}

/**
 * Checks the options of submitAll, and those that its each returns.
 * @type {(options?: { each?: (payload: unknown) => object }) => object}
 */
function bulkOptions(options = {}) {
	const { each } = checkOptions(options, [...callOptions, 'each', 'receipt', 'tx']);
	const own = callOptions.filter((name) => name !== 'attributes' && name !== 'type');
	return { ...options, each: each && ((payload) => checkOptions(each(payload), own)) };
}

async function progress(value) {
	await ask(undefined, 'progress', '', { body: Buffer.from(strictJSON(value)), contentType: 'application/json' });
}

module.exports = { Bucket, Source, Store, ask, bulkOptions, contentOf, joins, optionsOf, progress, receiptOf, submit };
