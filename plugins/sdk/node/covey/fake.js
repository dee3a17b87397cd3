// fakeCluster, which index.d.ts documents.
'use strict';

const { checkCall, demand, limit, maxBody } = require('./checks.js');
const { Context } = require('./context.js');
const { CoveyError, platformError } = require('./errors.js');
const { decode, encode, isEager } = require('./invoke.js');
const { callOptions, priorities, states } = require('./options_gen.js');
const { checkAttributes } = require('./packed.js');
const { cut, withJSON, withReceipt } = require('./remote.js');
const shared = require('./shared.js');

/**
 * @typedef {import('./remote.js').Reply} Reply
 * @typedef {Record<string, any>} Fields
 * @typedef {(event: any, context: any) => unknown} Handler
 * @typedef {{ body: Buffer, contentType: string, options: Fields }} Request
 * @typedef {{
 *   call: Fields, request: Request, accepted: Date, output?: Reply, ended?: Promise<void>, waits: number, isDeleted?: boolean,
 *   after?: import('./index.js').Ended,
 * }} CallRecord
 */

class FakeCluster {
	/** @type {Fields[]} */
	calls = [];
	/** @type {Fields[]} */
	invoked = [];
	/** @type {Fields[]} */
	sent = [];

	#outer = shared.fake;
	#handlers;
	#sources;
	#stores = new Stores();
	/** @type {Map<string, CallRecord>} */
	#records = new Map();
	/** @type {Map<string, Fields>} */
	#byDedup = new Map();
	/** @type {Map<string, Fields>} */
	#byUnique = new Map();
	/**
	 * The calls that wait for a group.
	 * @type {Set<Fields>}
	 */
	#held = new Set();
	/**
	 * The schedules, by function and key.
	 * @type {Map<string, Fields>}
	 */
	#schedules = new Map();

	/** @param {{ functions?: Record<string, Handler> | string[], sources?: string[] }} options */
	constructor({ functions = [], sources = [] } = {}) {
		/** @type {Map<string, Handler | undefined>} */
		this.#handlers = Array.isArray(functions) ? new Map(functions.map((name) => [name, undefined])) : new Map(Object.entries(functions));
		this.#sources = new Set(sources);
		shared.fake = this;
	}

	close() {
		shared.fake = this.#outer;
	}

	run(limit = 10_000) {
		return this.#runAll(() => true, limit);
	}

	/** @type {(context: any, op: string, target: string, body: Uint8Array, extras: import('./remote.js').Extras) => Promise<Reply>} */
	async ask(context, op, target, body, { contentType = '', attributes = [] }) {
		const request = { body: Buffer.from(body), contentType, options: Object.fromEntries(attributes) };
		this.#release();
		if ('covey-wait' in request.options) {
			return withJSON(await this.#wait(context, op, target));
		}
		if (op === 'submit' && !context) {
			checkAttributes(withoutOptions(request.options));
		}
		switch (op) {
		case 'invoke':
			return this.#invoke(target, request);
		case 'submit':
			return this.#submit(() => withReceipt(this.#accept(context, op, target, request)));
		case 'send':
			return withReceipt(this.#accept(context, op, target, request));
		case 'submit-all':
			return this.#submit(() => withJSON(this.#submitAll(context, target, request)));
		case 'progress':
			return this.#progress(context, request.body);
		case 'status':
			return withJSON(this.#status(target));
		case 'result':
			return this.#find(target).output ?? withJSON(null);
		case 'cancel':
			if (this.#cancel([this.#find(target).call]) === 0) {
				throw platformError('NotFound', `call ${target} has ended`);
			}
			return withJSON(null);
		case 'group':
			return withJSON(this.#counts(target));
		case 'schedule': {
			this.#need('submit', target);
			const spec = JSON.parse(request.body.toString());
			this.#schedules.set(scopeOf(target, spec.key), spec);
			return withJSON(spec);
		}
		case 'unschedule':
			if (!this.#schedules.delete(scopeOf(target, request.options['covey-key']))) {
				throw platformError('NotFound', `${target} has no such schedule`);
			}
			return withJSON(null);
		case 'list-schedules':
			return withJSON({ items: sortedWithin(this.#schedules, scopeOf(target, '')).map(([, spec]) => spec) });
		case 'list-calls':
			return withJSON({ items: this.#selected(request).map((call) => this.#status(call.id)) });
		case 'cancel-calls':
			demand(request.body.toString() !== '{}', 'the selector must not be empty');
			return withJSON({ affected: this.#cancel(this.#selected(request)) });
		case 'delete-calls':
			demand(request.body.toString() !== '{}', 'the selector must not be empty');
			return withJSON({ affected: this.#delete(this.#selected(request)) });
		case 'redrive-calls':
			return withJSON({ affected: this.#redrive(this.#selected(request)) });
		}
		const store = target.split('/', 2).join('/');
		demand(op !== 'get' || this.#sources.has(store), `the test's cluster has no ${store}`);
		this.#need(op, store);
		return this.#stores.serve(op, target, request);
	}

	/**
	 * Resolves to the reply of accept. With COVEY_EAGER, it first runs the tasks that accept has added, and rejects with the first error.
	 * @type {(accept: () => Reply) => Promise<Reply>}
	 */
	async #submit(accept) {
		const first = this.calls.length;
		const reply = accept();
		const due = this.calls.slice(first).filter((call) => this.#runsAtOnce(call));
		for (const call of due) {
			await (call.status === 'waiting' ? this.#execute(call) : this.#find(call.id).ended);
		}
		const failed = due.find((call) => call.error);
		if (failed) {
			throw failed.error.cause;
		}
		return reply;
	}

	/** @type {(call: Fields) => boolean} */
	#runsAtOnce(call) {
		return isEager() && this.#taskOf(call.target) !== undefined;
	}

	/**
	 * Returns the task that a target names, unless the test has given a function of that name.
	 * @type {(target: string) => import('./tasks.js').Declaration | undefined}
	 */
	#taskOf(target) {
		return this.#handlers.has(functionOf(target)) ? undefined : shared.tasks?.get(functionOf(target));
	}

	/** @type {(op: string, target: string) => void} */
	#need(op, target) {
		const isCall = op === 'invoke' || op === 'submit';
		demand(!isCall || !target.includes('/'), 'a name cannot contain a slash; for another app, write NAME@APP');
		const exists = isCall ? this.#handlers.has(functionOf(target)) || this.#taskOf(target) : this.#sources.has(target);
		if (!exists) {
			throw platformError('NotFound', `the test's cluster has no ${target}`);
		}
	}

	/** @type {(target: string, request: Request) => Fields} */
	#record(target, request) {
		const { options } = request;
		const call = {
			id: `call-${this.#records.size + 1}`, target, payload: payloadOf(request),
			group: options['covey-group'] || undefined, priority: options['covey-priority'] || 'normal', key: options['covey-key'] || undefined,
			dedup: options['covey-dedup'] || undefined, replace: 'covey-replace' in options, delay: Number(options['covey-delay'] ?? 0),
			unique: options['covey-unique'] || undefined, after: options['covey-after'] || undefined,
			attributes: withoutOptions(options), status: 'waiting', attempts: 0,
		};
		checkCall(call);
		this.#records.set(call.id, { call, request, accepted: new Date(), waits: 0 });
		return call;
	}

	/** @type {(target: string, request: Request) => Promise<Reply>} */
	async #invoke(target, request) {
		this.#need('invoke', target);
		limit('the payload', request.body.length, maxBody);
		const call = this.#record(target, request);
		this.invoked.push(call);
		await this.#execute(call);
		const { output } = this.#find(call.id);
		if (call.error || !output) {
			throw call.error;
		}
		return output;
	}

	/** @type {(context: any, op: string, target: string, request: Request) => import('./calls.js').Receipt} */
	#accept(context, op, target, request) {
		this.#need(op, target);
		const call = this.#record(target, request);
		const mayInherit = (op === 'submit' || target.startsWith('queue/')) && !target.includes('@');
		if (mayInherit && !('covey-no-group' in request.options)) {
			call.group ??= context?.group || undefined;
		}
		if (op === 'send') {
			limit('the payload', request.body.length, maxBody);
			const isPlain = !(call.group || call.replace || call.delay) && call.priority === 'normal';
			demand(isPlain || target.startsWith('queue/'), 'only a queue takes a delay, a group, a priority or replace');
		}
		const original = this.#claimKeys(call);
		if (original) {
			return { id: original.id, duplicate: true };
		}
		(op === 'send' ? this.sent : this.calls).push(call);
		if (call.after) {
			this.#held.add(call);
		}
		return { id: call.id, duplicate: false };
	}

	/**
	 * Gives a call its dedup and its unique, or returns the earlier call of which it is a duplicate.
	 * @type {(call: Fields) => Fields | undefined}
	 */
	#claimKeys(call) {
		const dedup = call.dedup && !this.#runsAtOnce(call) && scopeOf(call.target, call.dedup); // Otherwise one test would drop the calls of the next.
		const unique = call.unique && scopeOf(call.target, call.unique);
		const [earlier, holder] = [this.#byDedup.get(dedup), this.#byUnique.get(unique)];
		const isTaken = earlier && earlier.status !== 'cancelled' && !earlier.cancelling;
		if (isTaken && !call.replace) {
			return earlier;
		}
		if (holder && isUnfinished(holder) && !holder.cancelling) {
			return holder;
		}
		if (dedup) {
			this.#change(earlier ? [earlier] : [], ['waiting'], { status: 'cancelled', replacedBy: call.id });
			this.#byDedup.set(dedup, call);
		}
		if (unique) {
			this.#byUnique.set(unique, call);
		}
		return undefined;
	}

	/**
	 * Returns the group for which a call still waits, if any.
	 * @type {(call: Fields) => string | undefined}
	 */
	#heldFor(call) {
		return this.#held.has(call) && call.status === 'waiting' ? call.after : undefined;
	}

	/** Gives the calls that wait for a finished group its counts. This runs before anything can add to the group again. */
	#release() {
		const held = [...this.#held].filter((call) => this.#heldFor(call));
		this.#held = new Set(held);
		for (const group of new Set(held.map((call) => call.after))) {
			if (!this.calls.some((call) => call.group === group && isUnfinished(call) && this.#heldFor(call) !== group)) {
				this.#follow(held.filter((call) => call.after === group));
			}
		}
	}

	/**
	 * Ends the wait of calls with the same after.
	 * @param {Fields[]} calls
	 */
	#follow(calls) {
		const { group, succeeded, failed, cancelled } = this.#counts(calls[0].after);
		for (const call of calls) {
			this.#find(call.id).after = { group, succeeded, failed, cancelled };
			this.#held.delete(call);
		}
	}

	/** @type {(context: any, target: string, request: Request) => Fields} */
	#submitAll(context, target, { body: packed, options: common }) {
		this.#need('submit', target);
		let at = packed.indexOf('\n') + 1;
		const { attributes, calls } = JSON.parse(packed.toString('utf8', 0, at));
		/** @type {Fields[]} */
		const refused = [];
		const receipts = /** @type {Fields[]} */ (calls).map((call) => {
			const own = [...callOptions].filter(([, { field }]) => field in call).map(([name, { field }]) => [name, call[field]]);
			const request = { body: packed.subarray(at, at += call.size), contentType: call.content_type, options: { ...common, ...attributes, ...Object.fromEntries(own) } };
			try {
				return this.#accept(context, 'submit', target, request);
			} catch (err) {
				refused.push({ reason: /** @type {Error} */ (err).message });
				return { id: '', duplicate: false };
			}
		});
		return { ids: receipts.map(({ id }) => id), refused, duplicates: receipts.filter((one) => one.duplicate).map(({ id }) => ({ original: id })) };
	}

	/** @type {(context: any, body: Buffer) => Reply} */
	#progress(context, body) {
		if (!context) {
			throw new Error('only a handler can report progress');
		}
		limit('the progress', body.length, 4 << 10);
		Object.assign(this.#records.get(context.requestId)?.call ?? {}, { progress: JSON.parse(body.toString()) });
		return withJSON(null);
	}

	/** @param {string} id */
	#find(id) {
		const record = this.#records.get(id);
		if (!record || !this.#isKnown(id)) {
			throw platformError('NotFound', `there is no call ${id}`);
		}
		return record;
	}

	/**
	 * A call is unknown once its result is deleted, unless it is a dead letter. Its group still counts it.
	 * @type {(id: string) => boolean}
	 */
	#isKnown(id) {
		const record = this.#records.get(id);
		return !record?.isDeleted || record.call.status === 'failed';
	}

	/** @type {(id: string) => Fields} */
	#status(id) {
		const { call, accepted } = this.#find(id);
		const { target, status, attempts, group, priority, progress, replacedBy, error, delay, cancelling } = call;
		const after = this.#heldFor(call);
		return {
			id, function: functionOf(target), status, attempts, group, priority, progress, accepted, replaced_by: replacedBy, error_type: error?.type, final: error?.final,
			cancelling, after, wait_reason: after || (status === 'waiting' && delay > 0) ? 'delayed' : undefined,
			error: error && { errorType: error.type, errorMessage: error.message, stackTrace: error.remoteStack.split('\n') },
		};
	}

	/** @type {(group: string, counts?: (call: Fields) => boolean) => Fields} */
	#counts(group, counts = () => true) {
		checkCall({ target: '', group, priority: 'normal', delay: 0 });
		const own = this.calls.filter((call) => call.group === group && counts(call));
		return { group, total: own.length, ...Object.fromEntries(states.map((state) => [state, own.filter((call) => call.status === state).length])) };
	}

	/** @type {(request: Request) => Fields[]} */
	#selected({ body }) {
		const { since, until, ...equal } = JSON.parse(body.toString());
		demand(states.includes(equal.status ?? 'waiting'), `a status is one of ${states.join(', ')}`);
		let qualifier = '';
		if (equal.function) {
			this.#need('submit', equal.function);
			[equal.function, qualifier] = cut(equal.function, ':');
		}
		return this.calls.filter((call) => this.#isKnown(call.id)).filter((call) => {
			const status = this.#status(call.id);
			const isTimely = !(status.accepted < new Date(since) || status.accepted >= new Date(until));
			const isNamed = ['', cut(call.target, ':')[1] || 'live'].includes(qualifier);
			return isTimely && isNamed && Object.entries(equal).every(([name, value]) => status[name] === value);
		});
	}

	/**
	 * Changes those calls that are in one of some states, and returns how many.
	 * @type {(calls: Fields[], from: string[], fields: Fields) => number}
	 */
	#change(calls, from, fields) {
		return calls.filter((call) => from.includes(call.status)).map((call) => Object.assign(call, fields)).length;
	}

	/**
	 * Ends the calls that wait, marks those that run, and returns how many.
	 * @type {(calls: Fields[]) => number}
	 */
	#cancel(calls) {
		return this.#change(calls, ['waiting'], { status: 'cancelled' }) + this.#change(calls, ['running'], { cancelling: true });
	}

	/** @type {(calls: Fields[]) => number} */
	#redrive(calls) {
		calls.filter((call) => call.status === 'failed').forEach((call) => delete this.#find(call.id).isDeleted);
		return this.#change(calls, ['failed'], { status: 'waiting', error: undefined, attempts: 0 });
	}

	/** @type {(calls: Fields[]) => number} */
	#delete(calls) {
		const ended = calls.filter((call) => !isUnfinished(call)).map((call) => this.#find(call.id));
		return ended.filter((record) => !record.isDeleted).map((record) => Object.assign(record, { isDeleted: true })).length;
	}

	/**
	 * Serves a wait for a call or a group. Handlers that wait for their own group wait neither for each other nor for the calls that follow it.
	 * @type {(context: any, op: string, target: string) => Promise<Fields>}
	 */
	async #wait(context, op, target) {
		const own = this.#records.get(context?.requestId);
		/** @type {(call: Fields) => boolean} */
		const waitsToo = (call) => Boolean(this.#records.get(call.id)?.waits) || (own?.call.group === target && this.#heldFor(call) === target);
		/** @type {(call: Fields) => boolean} */
		const wanted = (call) => op === 'status' ? call.id === target : call.group === target && !(own && waitsToo(call));
		const waiter = own ?? { waits: 0 };
		waiter.waits++;
		try {
			await this.#finish(wanted);
			return op === 'status' ? this.#status(target) : this.#counts(target, wanted);
		} finally {
			waiter.waits--;
		}
	}

	/**
	 * Runs the wanted calls and those that they wait for. Then it waits for those that have begun elsewhere.
	 * @param {(call: Fields) => boolean} wanted
	 */
	async #finish(wanted) {
		await this.#runAll(wanted, 10_000);
		await Promise.all(this.calls.filter((call) => wanted(call) && call.status === 'running').map((call) => this.#find(call.id).ended));
	}

	/** @type {(wanted: (call: Fields) => boolean, most: number) => Promise<number>} */
	async #runAll(wanted, most) {
		let count = 0;
		for (let due = this.#due(wanted); due.length > 0 && count < most; due = this.#due(wanted)) {
			for (const call of due) {
				if (call.status === 'waiting' && count < most) {
					count++;
					await this.#execute(call);
				}
			}
		}
		return count;
	}

	/**
	 * Returns the needed calls that neither a group nor an earlier call of their key holds up, by delay and then by priority.
	 * @type {(wanted: (call: Fields) => boolean) => Fields[]}
	 */
	#due(wanted) {
		this.#release();
		const unfinished = this.calls.filter(isUnfinished);
		const needed = this.#needed(unfinished, wanted);
		const heads = new Map();
		for (const call of unfinished) {
			if (!heads.has(laneOf(call))) {
				heads.set(laneOf(call), call);
			}
		}
		const due = [...heads.values()].filter((call) => call.status === 'waiting' && needed.has(call) && !this.#heldFor(call));
		return due.sort((a, b) => a.delay - b.delay || priorities.indexOf(a.priority) - priorities.indexOf(b.priority));
	}

	/**
	 * Returns the wanted calls, and all that must end first because of a key or an after.
	 * @type {(calls: Fields[], wanted: (call: Fields) => boolean) => Set<Fields>}
	 */
	#needed(calls, wanted) {
		const needed = new Set(calls.filter(wanted));
		for (let known = 0; known < needed.size;) {
			known = needed.size;
			const last = new Map(calls.map((call, i) => [needed.has(call) && laneOf(call), i]));
			const groups = new Set([...needed].flatMap((call) => this.#heldFor(call) ?? []));
			calls.filter((call, i) => i < (last.get(laneOf(call)) ?? 0) || groups.has(call.group)).forEach((call) => needed.add(call));
		}
		return needed;
	}

	/** @type {(call: Fields) => Promise<void>} */
	#execute(call) {
		const record = this.#find(call.id);
		const task = this.#taskOf(call.target);
		/** @type {Handler | undefined} */
		const handler = task ? (_, context) => task.run(context) : this.#handlers.get(functionOf(call.target));
		if (!handler) {
			throw new Error(`the test runs a call of ${call.target}, but has given fakeCluster no handler for it`);
		}
		if (call.after && !record.after) { // An eager call does not wait, so it gets the counts so far.
			this.#follow([call]);
		}
		call.status = 'running';
		call.attempts++;
		record.ended = answer(record, handler, task?.settings.name).then((output) => {
			record.output = output;
			return { status: 'succeeded' };
		}, (err) => ({ status: 'failed', error: asReported(err) })).then((outcome) => {
			Object.assign(call, call.cancelling ? { status: 'cancelled', cancelling: false } : outcome);
		});
		return record.ended;
	}
}

/** Tables and buckets in memory. */
class Stores {
	/** @type {Map<string, Request & { revision: number, modified: number }>} */
	#items = new Map();
	/** @type {Map<string, Buffer[]>} */
	#uploads = new Map();
	#last = 0;

	/** @type {(op: string, target: string, request: Request) => Reply} */
	serve(op, target, request) {
		const { options } = request;
		const key = cut(cut(target, '/')[1], '/')[1];
		const isTable = target.startsWith('table/');
		if (op === 'list') {
			const found = sortedWithin(this.#items, target);
			return withJSON({ items: found.map(([name, { body, revision, modified }]) => (
				{ key: name.slice(target.length - key.length), revision, modified, size: body.length, value: isTable ? body.toString('base64') : '' })) });
		}
		demand(key !== '' && Buffer.byteLength(key) <= 1024 && !key.includes('\0'), 'a key must have 1 to 1024 bytes, and no NUL');
		limit('the value', request.body.length, isTable ? 64 << 10 : maxBody);
		const parts = [...this.#uploads.get(options['covey-upload']) ?? [], request.body];
		this.#uploads.delete(options['covey-upload']);
		if (op === 'upload') {
			const upload = String(++this.#last);
			this.#uploads.set(upload, parts);
			return { body: Buffer.alloc(0), attributes: [['covey-upload', upload]] };
		}
		const item = this.#items.get(target);
		if (op !== 'abort' && 'covey-revision' in options && Number(options['covey-revision']) !== (item?.revision ?? 0)) {
			throw platformError('Conflict', 'the item was modified concurrently');
		}
		if (op === 'get') {
			if (!item) {
				throw platformError('NotFound', `there is no ${target}`);
			}
			const start = Number(options['covey-offset'] ?? 0);
			const described = { ...!isTable && withoutOptions(item.options), 'covey-revision': item.revision, 'covey-modified': item.modified, 'covey-size': item.body.length };
			return {
				body: item.body.subarray(start, start + Number(options['covey-length'] ?? Infinity)), contentType: isTable ? '' : item.contentType,
				attributes: Object.entries(described).map(([name, value]) => [name, String(value)]),
			};
		}
		if (op === 'put') {
			this.#items.set(target, { ...request, body: Buffer.concat(parts), revision: ++this.#last, modified: Date.now() });
		} else if (op === 'delete') {
			this.#items.delete(target);
		}
		return { body: Buffer.alloc(0), attributes: [['covey-revision', String(this.#last)]] };
	}
}

/** @type {(target: string) => string} */
const functionOf = (target) => cut(target, ':')[0];
/**
 * Returns a key that only one function's calls or schedules share.
 * @type {(target: string, key: string) => string}
 */
const scopeOf = (target, key) => `${functionOf(target)}:${key}`;
/**
 * Returns the entries whose names have a prefix, in a cluster's order.
 * @type {<T>(entries: Map<string, T>, prefix: string) => [string, T][]}
 */
const sortedWithin = (entries, prefix) => [...entries].filter(([name]) => name.startsWith(prefix)).sort(([a], [b]) => Buffer.from(a).compare(Buffer.from(b)));
/** @type {(call: Fields) => boolean} */
const isUnfinished = (call) => call.status === 'waiting' || call.status === 'running';
/**
 * Calls with the same lane run in order.
 * @type {(call: Fields) => string}
 */
const laneOf = (call) => call.key ? scopeOf(call.target, call.key) : call.id;
/** @type {(options: Fields) => Fields} */
const withoutOptions = (options) => Object.fromEntries(Object.entries(options).filter(([name]) => !name.startsWith('covey-')));
/** @type {(request: Request) => unknown} */
const payloadOf = ({ body, contentType }) => body.length === 0 && ['', 'application/json'].includes(contentType) ? {} : decode(body, contentType);

/** @type {(record: CallRecord, handler: Handler, task?: string) => Promise<Reply>} */
async function answer({ call, request, after }, handler, task) {
	const { id: requestId, group, attributes } = call;
	const { body: payload, contentType, options: { 'covey-trace': trace } } = request;
	const context = new Context({ requestId, function: call.target, task, contentType, trace, group, after, attributes, payload });
	const result = await shared.storage.run(context, () => handler(payloadOf(request), context));
	let output;
	try {
		output = encode(result);
	} catch (err) {
		throw new CoveyError('BadResult', `the handler's result cannot be encoded: ${/** @type {Error} */ (err).message}`, { final: true });
	}
	const body = Buffer.from(output.body);
	if (context.response.status >= 300) {
		throw new CoveyError(`HTTP${context.response.status}`, body.toString());
	}
	return { body, contentType: context.response.contentType || output.contentType };
}

/**
 * Returns what the caller of a handler sees of its error.
 * @type {(err: any) => CoveyError}
 */
function asReported(err) {
	if (err instanceof CoveyError) {
		return new CoveyError(err.type, err.message, { final: err.final, retryAfterMs: err.retryAfterMs, cause: err });
	}
	const type = [err?.name, err?.constructor?.name, err?.code].find((name) => typeof name === 'string' && name !== 'Error') ?? 'Error';
	return new CoveyError(type, String(err?.message ?? err), { unhandled: true, remoteStack: err?.stack, cause: err });
}

module.exports = { FakeCluster };
