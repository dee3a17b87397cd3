// What becomes of submitted calls: their status, their results, their groups. index.d.ts documents it.
'use strict';

const { setTimeout: sleep } = process.getBuiltinModule?.('node:timers/promises') ?? require('node:timers/promises');
const { CoveyError, functionError, platformError, statusError } = require('./errors.js');
const { checkOptions, decodeReply, parseText, within } = require('./invoke.js');
const { maxBody, maxBytes, maxCalls, packedType } = require('./options_gen.js');
const { checkAttributes, pack, receiptsOf, submission } = require('./packed.js');
const { ask, contentOf, joins, optionsOf, receiptOf } = require('./platform.js');

/**
 * @typedef {object | undefined} Via A Client's cluster, or undefined for the module's functions.
 * @typedef {Record<string, any>} Fields
 * @typedef {{ app?: string, timeout?: number, signal?: AbortSignal, raw?: boolean }} Options
 * @typedef {{ body: Uint8Array, contentType: string, options: [string, unknown][] }} Submission
 * @typedef {import('./packed.js').Receipt} Receipt
 */

// In milliseconds: how long a node holds the first request of a wait, and the later ones. Load balancers commonly allow a response 15 s.
const [firstHold, maxHold] = [1000, 10_000];
const answerTime = 1000; // that an answer may take after the timeout
/** @type {{ body: Buffer, contentType: string }} */
const nothing = { body: Buffer.alloc(0), contentType: '' };

/** @type {(value: unknown) => { body: Buffer, contentType: string }} */
const asJSON = (value) => ({ body: Buffer.from(JSON.stringify(value)), contentType: 'application/json' });

/** @type {(via: Via, op: string, target: string, content: typeof nothing, options?: unknown[][], signal?: AbortSignal) => Promise<Fields>} */
const askJSON = async (via, op, target, content, options, signal) => parseText((await ask(via, op, target, content, options, signal)).body.toString());

/** @type {(via: Via, name: string, payloads: Iterable<unknown>, options?: Fields) => Promise<(string | Receipt)[]>} */
async function submitAll(via, name, payloads, { each, attributes = {}, type, receipt, tx, ...common } = {}) {
	const calls = Array.from(checkList(payloads), (payload) => {
		const options = { ...common, ...each?.(payload) };
		return /** @type {Submission} */ ({ ...contentOf(payload, options), options: optionsOf(options).filter(([, value]) => (value ?? '') !== '') });
	});
	const shared = Object.entries({ ...attributes, type }).filter(([, value]) => value !== undefined).map(([key, value]) => [key, String(value)]);
	checkAttributes(Object.fromEntries(shared));
	const receipts = joins(tx, name) ?
		await require('./outbox.js').insert(via, tx, name, calls.map((call) => ({ ...call, options: [...shared, ...call.options] }))) :
		await storeAll(via, name, calls, shared);
	return receipt ? receipts : receipts.map(({ id }) => id);
}

/** @type {(via: Via, name: string, calls: Submission[], shared: string[][]) => Promise<Receipt[]>} */
async function storeAll(via, name, calls, shared) {
	/** @type {Receipt[]} */
	const receipts = [];
	const refusals = [];
	try {
		for (const batch of batches(calls)) {
			if (batch[0].body.length > maxBody) {
				receipts.push(receiptOf((await ask(via, 'submit', name, batch[0], [...shared, ...batch[0].options])).metadata));
				continue;
			}
			const fields = batch.map((call) => submission(call.body, call.contentType, Object.fromEntries(call.options)));
			const body = pack({ attributes: Object.fromEntries(shared), calls: fields }, batch.map((call) => call.body));
			const answer = await askJSON(via, 'submit-all', name, { body, contentType: packedType });
			receipts.push(...receiptsOf(answer));
			refusals.push(...answer.refused ?? []);
		}
		if (refusals.length > 0) {
			const first = receipts.findIndex(({ id }) => id === '');
			throw platformError('InvalidRequest', `${refusals.length} of ${calls.length} calls were refused; the first is number ${first}: ${refusals[0].reason}`);
		}
	} catch (err) {
		throw Object.assign(/** @type {Error} */ (err), { ids: calls.map((_, i) => receipts[i]?.id || undefined) });
	}
	return receipts;
}

/** @type {(payloads: Iterable<unknown>) => Iterable<unknown>} */
function checkList(payloads) {
	if (typeof payloads !== 'object' || payloads instanceof Uint8Array || !(Symbol.iterator in payloads)) {
		throw new TypeError('payloads must be an array or another iterable; for one payload, use submit');
	}
	return payloads;
}

/**
 * Splits calls into requests, in order. A large call is alone in its list.
 * @param {Submission[]} calls
 * @returns {Generator<Submission[]>}
 */
function* batches(calls) {
	let batch = [];
	let size = 0;
	for (const call of calls) {
		// Keys count too, so that the request's JSON stays within its own limit.
		const cost = call.body.length > maxBody ? maxBytes : call.options.reduce((sum, [, value]) => sum + String(value).length, call.body.length + 1);
		if (batch.length === maxCalls || (batch.length > 0 && size + cost > maxBytes)) {
			yield batch;
			batch = [];
			size = 0;
		}
		batch.push(call);
		size += cost;
	}
	if (batch.length > 0) {
		yield batch;
	}
}

/** @type {(via: Via, id: string, options?: Options) => Promise<Fields>} */
async function status(via, id, { app } = {}) {
	return statusOf(await askJSON(via, 'status', id, nothing, [['covey-app', app]]));
}

/**
 * Gives the API's status JavaScript's names, and the fields that it leaves out.
 * @type {(call: Fields) => Fields}
 */
function statusOf(call) {
	const renamed = Object.entries(call).map(([name, value]) => [name.replace(/_(.)/g, (_, letter) => letter.toUpperCase()), value]);
	return { group: '', priority: 'normal', cancelling: false, ...Object.fromEntries(renamed) };
}

/** @type {(via: Via, id: string, options?: Options) => Promise<unknown>} */
async function wait(via, id, options = {}) {
	const call = await until((state) => !['waiting', 'running'].includes(state.status), via, 'status', id, options);
	if (call.status === 'cancelled') {
		throw new CoveyError('Cancelled', call.replaced_by ? `the call was replaced by ${call.replaced_by}` : 'the call was cancelled');
	}
	if (call.status === 'failed') {
		if (call.error) {
			throw functionError(call.error, { final: call.final });
		}
		throw call.http_status >= 300 ? statusError(call.http_status, Buffer.from(call.reason ?? '')) : platformError(call.error_type || 'Failed', call.reason);
	}
	const reply = call.response === undefined ?
		await ask(via, 'result', id, nothing, [['covey-app', options.app]], options.signal).catch((err) => Promise.reject(isOutage(err) ? unreadable(id, err) : err)) :
		{ body: Buffer.from(call.response, 'base64'), contentType: call.content_type ?? '' };
	if (call.started_execution) {
		throw platformError('InvalidRequest', `the function is durable, so the call has only started ${reply.body}`);
	}
	if (call.http_status >= 300) {
		throw statusError(call.http_status, reply.body);
	}
	return options.raw ? reply.body : decodeReply(reply);
}

/**
 * Repeats a request that the node holds until its answer is done. After a first answer, this outlasts an outage.
 * @type {(done: (state: Fields) => boolean, via: Via, op: string, target: string, options: Options) => Promise<Fields>}
 */
function until(done, via, op, target, { app, timeout = Infinity, signal }) {
	const deadline = performance.now() + timeout;
	return within(timeout < 0 ? timeout : timeout + answerTime, signal, async (/** @type {AbortSignal} */ both) => {
		/** @type {Fields | undefined} */
		let state;
		for (let hold = firstHold; ; hold = Math.min(2 * hold, maxHold)) {
			const held = Math.ceil(Math.min(Math.max(deadline - performance.now(), 0), hold));
			try {
				const answer = await askJSON(via, op, target, nothing, [['covey-app', app], ['covey-wait', held]], both);
				if (done(answer)) {
					return answer;
				}
				state = answer;
			} catch (err) {
				if (!isOutage(err)) {
					throw err;
				}
				if (!state) {
					throw unreadable(target, err);
				}
			}
			if (performance.now() >= deadline) {
				const failure = state?.reason ? `; its last attempt failed: ${state.reason}` : '';
				throw platformError('Timeout', `${target} has not ended within the timeout${failure}`);
			}
			await sleep(100); // A node that drains answers at once.
			both.throwIfAborted();
		}
	});
}

/** @type {(err: unknown) => err is CoveyError} */
const isOutage = (err) => err instanceof CoveyError && (err.notStarted || err.type === 'OutcomeUnknown');

/**
 * Returns the error of a wait that no node has served. notStarted would invite the caller to submit again.
 * @type {(target: string, err: Error) => CoveyError}
 */
const unreadable = (target, err) => platformError('Unavailable', `cannot read the outcome of ${target}, which may be running or finished; wait again (${err.message})`);

/** @type {(via: Via, id: string, options?: Options) => Promise<boolean>} */
async function cancel(via, id, { app } = {}) {
	try {
		await ask(via, 'cancel', id, nothing, [['covey-app', app]]);
		return true;
	} catch (err) {
		if (err instanceof CoveyError && err.type === 'NotFound') { // It may also be that the answer to a first attempt was lost.
			return (await status(via, id, { app })).status === 'cancelled';
		}
		throw err;
	}
}

const conditionNames = new Map([
	['function', 'function'], ['group', 'group'], ['status', 'status'], ['errorType', 'error_type'], ['since', 'since'], ['until', 'until'],
]);

class Selection {
	#via;
	#conditions;
	#app;

	/**
	 * @param {Via} via
	 * @param {Fields} conditions
	 * @param {Options} options
	 */
	constructor(via, conditions, { app } = {}) {
		this.#via = via;
		this.#conditions = Object.entries(conditions);
		this.#app = app;
	}

	/** @type {(op: string, after?: string) => Promise<Fields>} */
	async #ask(op, after) {
		/** @type {Fields} */
		const selector = {};
		// A misspelled or empty condition must not turn one customer's calls into everyone's.
		for (const [name, value] of this.#conditions) {
			const field = conditionNames.get(name);
			if (field === undefined) {
				throw new TypeError(`there is no condition ${name}`);
			}
			if ((value ?? '') !== '') {
				selector[field] = value instanceof Date ? value.toISOString() : String(value);
			} else if (value === '' || op !== 'list-calls') {
				throw platformError('InvalidRequest', `the condition ${name} is empty; give it a value, or leave it out`);
			}
		}
		return askJSON(this.#via, op, '', asJSON(selector), [['covey-app', this.#app], ['covey-after', after]]);
	}

	async* list() {
		let after;
		do {
			const page = await this.#ask('list-calls', after);
			yield* page.items.map(statusOf);
			after = page.next;
		} while (after);
	}

	async cancel() {
		return (await this.#ask('cancel-calls')).affected;
	}

	async redrive() {
		return (await this.#ask('redrive-calls')).affected;
	}

	async delete() {
		return (await this.#ask('delete-calls')).affected;
	}
}

class Group extends Selection {
	#via;
	#name;
	#app;

	/**
	 * @param {Via} via
	 * @param {unknown} name
	 * @param {Options} options
	 */
	constructor(via, name, { app } = {}) {
		if ((name ?? '') === '') {
			throw platformError('InvalidRequest', 'a group needs a name');
		}
		super(via, { group: name }, { app });
		this.#via = via;
		this.#name = String(name);
		this.#app = app;
	}

	counts() {
		return askJSON(this.#via, 'group', this.#name, nothing, [['covey-app', this.#app]]);
	}

	/** @param {Options} [options] */
	async wait(options) {
		checkOptions(options, ['signal', 'timeout']);
		const counts = await until((state) => state.waiting + state.running === 0, this.#via, 'group', this.#name, { ...options, app: this.#app });
		// A group's name may contain @, so it cannot select an app. Zeros would look as if the other app's calls had ended.
		const mistaken = /^(.+)@([\w-]+)$/.exec(this.#name);
		if (mistaken && !this.#app && counts.total === 0) {
			const remedy = `for a group of another app, write group('${mistaken[1]}', { app: '${mistaken[2]}' })`;
			throw platformError('NotFound', `the group '${this.#name}' has no calls, and @ is part of its name; ${remedy}`);
		}
		return counts;
	}
}

/** @type {(client: Fields, name: string) => Record<string, (...args: any[]) => unknown>} */
function newFunction(client, name) {
	const app = /@([^:]+)/.exec(name)?.[1];
	return {
		invoke: (payload, options) => client.invoke(name, payload, options),
		submit: (payload, options) => client.submit(name, payload, options),
		submitAll: (payloads, options) => client.submitAll(name, payloads, options),
		status: (id) => client.status(id, { app }),
		wait: (id, options) => client.wait(id, { ...options, app }),
		cancel: (id) => client.cancel(id, { app }),
		schedule: (key, cron, payload, options) => client.schedule(name, key, cron, payload, options),
		unschedule: (key) => client.unschedule(name, key),
		schedules: () => client.schedules(name),
	};
}

module.exports = { Group, Selection, asJSON, askJSON, cancel, checkList, newFunction, nothing, status, submitAll, wait };
