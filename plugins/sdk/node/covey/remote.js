// Serves the SDK's operations outside a function, by turning each into a request to the HTTP API.
'use strict';

const { setTimeout: sleep } = process.getBuiltinModule?.('node:timers/promises') ?? require('node:timers/promises');
const { CoveyError, platformError, statusError } = require('./errors.js');
const { Merger } = require('./merge.js');
const { callOptions, maxBody, packedType } = require('./options_gen.js');
const { checkAttributes, pack, receiptsOf, submission } = require('./packed.js');
const { find } = require('./settings.js');
const { Transport, errorOf, newID, newIDs, quick, slow } = require('./transport.js');

/**
 * @typedef {import('./transport.js').Request} Request
 * @typedef {import('./packed.js').Receipt} Receipt
 * @typedef {Record<string, any>} Fields
 * @typedef {{ transport: Transport, merger: Merger }} Cluster
 * @typedef {{ body: Buffer, contentType?: string, attributes?: [string, string][] }} Reply
 * @typedef {{ contentType?: string, attributes?: [string, string][], signal?: AbortSignal, timeout?: number }} Extras
 */

// What a header carries unchanged.
const headerValue = /^(?! )[^\p{Cc}\p{Cs}]*(?<! )$/u;
/** @type {Record<string, string>} */
const none = Object.freeze({});
const empty = Buffer.alloc(0);
// How many waits of a process the nodes hold at a time. Further ones poll.
const maxHeld = 256;
let held = 0;

/**
 * Clients with equal settings share their connections, their requests, and what they know about the nodes.
 * @type {Map<string, Cluster>}
 */
const clusters = new Map();

/** An app of a cluster. It reads its settings when it is first used, so that a module can create it and a test can fake it. */
class Remote {
	#given;
	/** @type {Cluster | undefined} */
	#cluster;

	/** @param {import('./settings.js').Given} given */
	constructor(given) {
		this.#given = given;
	}

	/** @returns {string} */
	get app() {
		return this.#given.app || process.env.COVEY_APP || 'default';
	}

	/** @type {(context: unknown, op: string, target: string, body: Uint8Array, extras: Extras) => Promise<Reply>} */
	async ask(_, op, target, body, extras) {
		if (op === 'progress') {
			throw new Error('only a handler can report progress; in a test, see fakeCluster');
		}
		if (this.#cluster === undefined) {
			let settings;
			try {
				settings = find(this.#given);
			} catch (err) {
				throw platformError('NotConfigured', `${op} ${target}: ${/** @type {Error} */ (err).message}`);
			}
			const key = JSON.stringify(settings);
			this.#cluster = clusters.get(key) ?? { transport: new Transport(settings), merger: new Merger() };
			clusters.set(key, this.#cluster);
		}
		// The caller may change its buffer while a request still has it, as an upload does.
		const operation = new Operation(this.#cluster.transport, this.app, target, Buffer.from(body), extras);
		if ((op === 'submit' || op === 'invoke') && !headerValue.test(operation.contentType)) { // A node would refuse all calls of a shared request.
			throw platformError('InvalidRequest', `${JSON.stringify(operation.contentType)} is not a content type`);
		}
		if (op !== 'submit') {
			return operation.run(op);
		}
		checkAttributes(operation.attributes);
		if (operation.retryId !== undefined && !/^[0-9A-Z]{26}$/.test(operation.retryId)) {
			throw platformError('InvalidRequest', "retryId must be that of an earlier submission's error; for a key of your own, use dedup");
		}
		return withReceipt(await this.#cluster.merger.submit(operation));
	}
}

class Operation {
	/**
	 * @param {Transport} transport
	 * @param {string} app
	 * @param {string} target
	 * @param {Buffer} body
	 * @param {Extras} extras
	 */
	constructor(transport, app, target, body, { contentType = '', attributes = [], signal, timeout = Infinity }) {
		this.transport = transport;
		this.signal = timeout === Infinity ? signal : undefined; // A submission ends its own timeout, so that its error says whether it was sent.
		this.progress = performance.now();
		this.deadline = this.progress + timeout;
		this.app = app;
		this.target = target;
		this.body = body;
		this.contentType = contentType;
		/** @type {Record<string, string>} */
		this.options = {};
		/** @type {Record<string, string>} */
		this.attributes = none;
		for (const [name, value] of attributes) {
			if (name === 'covey-app') {
				this.app = value || app;
				continue;
			}
			if (name === 'covey-no-group') { // Only a function's calls inherit a group.
				continue;
			}
			if (name === 'covey-trace') {
				this.trace = value;
				continue;
			}
			this.options[name] = value;
			if (name === 'covey-retry-id') {
				this.retryId = value;
			} else if (!callOptions.has(name)) {
				this.attributes = { ...this.attributes, [name]: value };
			}
		}
	}

	/** @param {Request} request */
	perform(request) {
		return this.transport.perform(this.trace ? { ...request, headers: { ...request.headers, Traceparent: this.trace } } : request, this.signal);
	}

	/**
	 * Returns the limits of a request that stores calls or events.
	 * @returns {Pick<Request, 'deadline' | 'progress' | 'lost'>}
	 */
	limits() {
		const lost = this.retryId && 'an earlier attempt got no answer';
		return this.deadline === Infinity ? { progress: this.progress, lost } : { deadline: this.deadline, lost };
	}

	/** @type {(op: string) => Promise<Reply>} */
	async run(op) {
		switch (op) {
		case 'invoke':
			return this.invoke();
		case 'submit-all': {
			const end = this.body.indexOf('\n');
			const request = { ...JSON.parse(this.body.toString('utf8', 0, end)), key: newID() };
			return withJSON(await this.store(request, [this.body.subarray(end + 1)], newIDs(request.calls.length), 'publishes'));
		}
		case 'send':
			return withReceipt({ id: await this.send(), duplicate: false });
		case 'status':
			return this.watch('invocations', { response: Number(this.options['covey-wait']) > 0 });
		case 'group':
			return this.watch('groups', {});
		case 'result':
			return withContent(await this.perform({ method: 'GET', path: this.path(['invocations', this.target, 'result']), repeat: 'reads', seconds: slow }));
		case 'cancel':
			return this.perform({ method: 'DELETE', path: this.path(['invocations', this.target]), repeat: 'safe' });
		case 'schedule': {
			const spec = { ...JSON.parse(this.body.toString()), qualifier: cut(this.target, ':')[1] };
			return this.perform({ method: 'PUT', path: this.schedulesPath(), ...jsonContent(spec), repeat: 'safe' });
		}
		case 'unschedule':
			return this.unschedule();
		case 'list-schedules':
			return this.perform({ method: 'GET', path: this.schedulesPath({ marker: this.options['covey-after'] }), repeat: 'reads' });
		case 'list-calls':
			return this.perform({ method: 'GET', path: this.path(['invocations'], { ...this.selector(), marker: this.options['covey-after'] }), repeat: 'reads' });
		case 'cancel-calls':
		case 'delete-calls':
			return withJSON(await this.post(['invocations', cut(op, '-')[0]], this.selector(), { repeat: 'safe', seconds: slow }));
		case 'redrive-calls': // A repeat would also redrive the calls that have failed again meanwhile.
			return withJSON(await this.post(['invocations', 'redrive'], this.selector(), { repeat: 'never', seconds: slow }));
		}
		return this.item(op);
	}

	/** @type {(query?: Fields) => string} */
	schedulesPath(query) {
		return this.path(['functions', this.name(cut(this.target, ':')[0]), 'schedules'], query);
	}

	/** @returns {Promise<Reply>} */
	async unschedule() {
		/** @type {Request} */
		const request = { method: 'DELETE', path: this.schedulesPath({ key: this.options['covey-key'] }), repeat: 'safe' };
		try {
			return await this.transport.perform(request);
		} catch (err) {
			if (request.lost && err instanceof CoveyError && err.type === 'NotFound') { // The attempt whose answer was lost may have deleted it.
				return { body: empty };
			}
			throw err;
		}
	}

	/**
	 * Returns the selector in the body, and switches to the app that its function names.
	 * @returns {Fields}
	 */
	selector() {
		const selector = JSON.parse(this.body.toString());
		this.app = /@([^:]+)/.exec(selector.function ?? '')?.[1] ?? this.app;
		return selector;
	}

	/** @type {(segments: string[], query?: Fields) => string} */
	path(segments, query = {}) {
		const all = [this.app, ...segments];
		const bad = all.find((segment) => ['', '.', '..'].includes(segment) || /\p{Cs}/u.test(segment));
		if (bad !== undefined) {
			throw platformError('InvalidRequest', `${JSON.stringify(bad)} is not a valid name`);
		}
		const text = new URLSearchParams(Object.entries(query).filter(([, value]) => value)).toString();
		return `/v1/apps/${all.map(encodeURIComponent).join('/')}${text && `?${text}`}`;
	}

	/** @type {(segments: string[], value: unknown, how: Omit<Request, 'method' | 'path'>) => Promise<Fields>} */
	async post(segments, value, how) {
		return JSON.parse((await this.perform({ method: 'POST', path: this.path(segments), ...jsonContent(value), ...how })).body.toString());
	}

	/**
	 * Returns the NAME of NAME[@APP], and switches to that app.
	 * @type {(text: string) => string}
	 */
	name(text) {
		if (text.includes('/')) {
			throw platformError('InvalidRequest', 'a name cannot contain a slash; for another app, write NAME@APP');
		}
		const [name, app] = cut(text, '@');
		this.app = app || this.app;
		return name;
	}

	/** @type {(headers: Record<string, string>, how: Omit<Request, 'method' | 'path'>) => Promise<import('./endpoint.js').Response>} */
	call(headers, how) {
		const [name, qualifier] = cut(this.target, ':');
		const path = this.path(['functions', this.name(name), 'invocations'], { qualifier });
		return this.perform({ method: 'POST', path, headers: { ...headers, ...this.contentType && { 'Content-Type': this.contentType } }, body: this.body, ...how });
	}

	async invoke() {
		const response = await this.call({}, { repeat: 'ask', seconds: slow, lane: 'invoke' });
		if (response.status >= 300) {
			throw statusError(response.status, response.body);
		}
		return withContent(response);
	}

	/**
	 * Stores the calls of operations with this one's target, and resolves to the receipt or the error of each.
	 * @type {(operations: Operation[]) => Promise<(Receipt | Error)[]>}
	 */
	async submit(operations) {
		const ids = this.retryId ? [this.retryId] : newIDs(operations.length);
		try {
			if (operations.length > 1) {
				return await this.submitTogether(operations, ids);
			}
			return [await (this.retryId ? this.submitAgain(ids[0]) : this.submitAlone(ids[0]))];
		} catch (err) {
			return ids.map((id) => failureOf(/** @type {Error} */ (err), id));
		}
	}

	/**
	 * Repeats a call, which may have gone alone or in a merged request. See plugins/DESIGN.md.
	 * @type {(id: string) => Promise<Receipt | Error>}
	 */
	async submitAgain(id) {
		if (this.body.length <= maxBody && !this.options['covey-dedup']) {
			this.options['covey-dedup'] = `id:${id}`; // A node gives this key to a call that goes alone.
			try {
				const [outcome] = await this.submitTogether([this], [id], { repeat: 'safe' });
				if (outcome instanceof Error || outcome.id === id) {
					return outcome;
				}
			} catch (err) {
				if (err instanceof CoveyError && err.type === 'Conflict') { // The merged request is stored.
					return { id, duplicate: false };
				}
				throw err;
			}
			// The repeat of another call has used the request's key, so the merged request will never be stored.
		}
		return this.submitAlone(id);
	}

	/** @type {(own: string) => Promise<Receipt | Error>} */
	async submitAlone(own) {
		/** @type {Record<string, string>} */
		const headers = {};
		for (const [name, { header }] of callOptions) {
			if (name in this.options) {
				headers[header] = this.options[name];
			}
		}
		if (!Object.values(headers).every((value) => headerValue.test(value))) { // The request for many calls is JSON, which holds any key.
			this.options['covey-dedup'] ||= `id:${own}`;
			return (await this.submitTogether([this], [own], { key: own }))[0];
		}
		if (this.attributes !== none) {
			headers['X-Covey-More-Attributes'] = new URLSearchParams(this.attributes).toString();
		}
		const response = await this.call({ ...headers, 'X-Covey-Async': 'true' }, { id: own, repeat: 'safe', ...this.limits() });
		const { id, duplicate = false } = JSON.parse(response.body.toString());
		return { id, duplicate: duplicate && id !== own }; // With the request's own ID, the earlier call is only its first attempt.
	}

	/** @type {(operations: Operation[], ids: string[], how?: { key?: string, repeat?: Request['repeat'] }) => Promise<(Receipt | Error)[]>} */
	async submitTogether(operations, ids, { key = ids[0].slice(0, -2), repeat = 'publishes' } = {}) {
		const calls = operations.map(({ body, contentType, options, attributes }) => {
			const call = submission(body, contentType, options);
			return attributes === none ? call : { ...call, attributes };
		});
		const answer = await this.store({ calls, key }, operations.map(({ body }) => body), ids, repeat);
		const { refused } = answer;
		let next = 0; // The refusals are in the order of the calls.
		return receiptsOf(answer).map((receipt) => receipt.id ? receipt : errorOf({ code: refused[next].code, detail: refused[next++].reason, resend: 'no' }));
	}

	/**
	 * Gives a request's calls their IDs, and adds those to the answer, with "" for a refused call.
	 * @type {(request: Fields, payloads: Buffer[], ids: string[], repeat: Request['repeat']) => Promise<Fields>}
	 */
	async store(request, payloads, ids, repeat) {
		const [name, qualifier] = cut(this.target, ':');
		const path = this.path(['functions', this.name(name), 'submissions']);
		ids.forEach((id, i) => {
			request.calls[i].id = id;
		});
		const body = pack({ ...request, qualifier }, payloads);
		const response = await this.perform({ method: 'POST', path, headers: { 'Content-Type': packedType }, body, repeat, ...this.limits() });
		const answer = JSON.parse(response.body.toString());
		const changed = new Map([...answer.refused ?? [], ...answer.duplicates ?? []].map((call) => [call.id, call.original ?? '']));
		return { ...answer, ids: changed.size === 0 ? ids : ids.map((id) => changed.get(id) ?? id) };
	}

	/** @returns {Promise<string>} */
	async send() {
		const [kind, name] = cut(this.target, '/');
		const { order_key: key, ...rest } = submission(this.body, this.contentType, this.options);
		const events = [{ ...rest, size: undefined, bytes: this.body.toString('base64'), key, attributes: this.attributes }];
		return (await this.post(['sources', kind, this.name(name), 'events', 'batch'], { events }, { repeat: 'publishes', ...this.limits() })).items[0].id;
	}

	/** @type {(collection: string, query: Fields) => Promise<Reply>} */
	async watch(collection, query) {
		let wait = Number(this.options['covey-wait'] ?? 0);
		if (wait > 0 && held >= maxHeld) {
			if (wait > 1000) { // The first request of a wait is shorter, so a call that has ended is seen at once.
				await sleep(wait, undefined, { signal: this.signal }).catch(() => {}); // perform throws the signal's own reason.
			}
			wait = 1;
		}
		const path = this.path([collection, this.target], { ...query, wait: wait && `${wait}ms` });
		const places = wait > 1 ? 1 : 0;
		held += places;
		try {
			return await this.perform({ method: 'GET', path, repeat: 'reads', seconds: quick + wait / 1000, lane: places ? 'wait' : 'quick' });
		} finally {
			held -= places;
		}
	}

	/**
	 * Serves an operation on a table or a bucket. The node runs it just as it does for a function.
	 * @type {(op: string) => Promise<Reply>}
	 */
	async item(op) {
		const [kind, rest] = cut(this.target, '/');
		const [name, key] = cut(rest, '/');
		const path = this.path(['stores', kind, this.name(name), op], { key, options: new URLSearchParams(this.options).toString(), type: this.contentType });
		// A repeat would not meet its own condition, or find the upload that it has completed.
		const once = op !== 'upload' && ('covey-revision' in this.options || 'covey-upload' in this.options);
		const { body, headers } = await this.perform(op === 'get' || op === 'list' ?
			{ method: 'GET', path, repeat: 'reads', seconds: kind === 'bucket' ? slow : quick } :
			{ method: 'POST', path, body: this.body, repeat: once ? 'never' : 'safe' });
		const attributes = new URLSearchParams(headers['x-covey-reply']);
		return { body, contentType: attributes.get('covey-content-type') ?? '', attributes: [...attributes] };
	}
}

/**
 * Returns one call's own copy of its request's error.
 * @type {(err: Error, id: string) => Error}
 */
function failureOf(err, id) {
	if (!(err instanceof CoveyError)) {
		return err;
	}
	if (err.type !== 'OutcomeUnknown') {
		return new CoveyError(err.type, err.message, { ...err });
	}
	const message = `the call may have been stored; to repeat it safely, submit it with retryId: '${id}' (${err.message})`;
	return Object.assign(platformError(err.type, message), { retryId: id });
}

/** @type {(text: string, separator: string) => [string, string]} */
function cut(text, separator) {
	const at = text.indexOf(separator);
	return at < 0 ? [text, ''] : [text.slice(0, at), text.slice(at + 1)];
}

/** @type {(value: unknown) => Pick<Request, 'headers' | 'body'>} */
const jsonContent = (value) => ({ headers: { 'Content-Type': 'application/json' }, ...withJSON(value) });
/** @type {(receipt: Receipt) => Reply} */
const withReceipt = ({ id, duplicate }) => ({ body: empty, attributes: [['covey-id', id], ['covey-duplicate', String(duplicate)]] });
/** @type {(value: unknown) => Reply} */
const withJSON = (value) => ({ body: Buffer.from(JSON.stringify(value)) });
/** @type {(response: import('./endpoint.js').Response) => Reply} */
const withContent = ({ body, headers }) => ({ body, contentType: headers['content-type'] ?? '' });

module.exports = { Remote, cut, fromEnvironment: new Remote({}), withJSON, withReceipt };
