// Brings a request to a node that answers, and repeats it where that is safe. Every request outside a function passes here.
// The rules are those of Go's client, in node/client/send.go.
'use strict';

const { randomFillSync } = process.getBuiltinModule?.('node:crypto') ?? require('node:crypto');
const { setTimeout: sleep } = process.getBuiltinModule?.('node:timers/promises') ?? require('node:timers/promises');
const { Endpoint, Untrusted, confirmAbove } = require('./endpoint.js');
const { CoveyError, functionError, platformError } = require('./errors.js');

/**
 * @typedef {import('./endpoint.js').Exchange} Exchange
 * @typedef {import('./endpoint.js').Response} Response
 *
 * @typedef {object} Request It may take several attempts. They share an id, by which the cluster recognizes a repeat.
 * @property {string} [id] The default is a new one.
 * @property {string} method
 * @property {string} path
 * @property {Record<string, string>} [headers]
 * @property {Uint8Array} [body]
 * @property {'reads' | 'safe' | 'publishes' | 'ask' | 'never'} repeat What to do once an attempt may have run: "reads" and "safe" repeat it,
 * "ask" lets the node decide, and "never" fails. "publishes" is "safe", but even a refusal of the repeat says nothing about the first attempt.
 * @property {number} [seconds] The limit of one attempt.
 * @property {Exchange['lane']} [lane]
 * @property {number} [deadline] By performance.now, as are the other times.
 * @property {number} [progress] If it is set, the request gives up `patienceMs` after this.
 * @property {string} [lost] Why an earlier attempt may have run. `perform` sets it too.
 *
 * @typedef {{ code: string, detail: string, resend: string, retryAfterMs?: number, error?: object, unhandled?: boolean }} Problem
 */

const maxAttempts = 10;
const [minBackoff, maxBackoff] = [50, 2000];
// A request that has waited for a second makes the client probe its node. After `suspect` seconds without any answer, requests
// that can do so move to another node. The others give up after `silent`, which outlasts an election.
const [suspect, silent] = [3, 10];
// Behind a load balancer, another node may answer the probes for a frozen one. So every attempt has a limit of its own.
const [quick, slow] = [15, 3600];
// A submission without a timeout gives up after this long without progress, over all of its attempts.
const patienceMs = 10_000;
/**
 * The types that the API's codes have in a function.
 * @type {Record<string, string>}
 */
const errorTypes = {
	bad_request: 'InvalidRequest', async_only: 'InvalidRequest', not_found: 'NotFound', conflict: 'Conflict', precondition_failed: 'Conflict',
	unauthenticated: 'AccessDenied', denied: 'AccessDenied', tls_required: 'AccessDenied', too_large: 'TooLarge', limit: 'QuotaExceeded', timeout: 'Timeout',
};

const digits = '0123456789ABCDEFGHJKMNPQRSTVWXYZ';
// Random bytes are drawn in advance, because each draw costs as much as a whole ID.
const random = { bytes: Buffer.alloc(4096), used: 4096 };

/**
 * Returns a ULID.
 * @returns {string}
 */
function newID() {
	if (random.used === random.bytes.length) {
		randomFillSync(random.bytes);
		random.used = 0;
	}
	let id = '';
	for (let time = Date.now(); id.length < 10; time = Math.floor(time / 32)) {
		id = digits[time % 32] + id;
	}
	while (id.length < 26) {
		id += digits[random.bytes[random.used++] % 32];
	}
	return id;
}

/**
 * Returns up to 1,024 ULIDs that sort in their order, and differ only in their last two characters.
 * @type {(count: number) => string[]}
 */
function newIDs(count) {
	const first = newID().slice(0, -2);
	return Array.from({ length: count }, (_, i) => first + digits[i >> 5] + digits[i % 32]);
}

/** @type {(request: Request) => number} */
const timeLeft = ({ deadline = Infinity, progress = Infinity }) => Math.min(deadline, progress + patienceMs) - performance.now();

/** The nodes of one cluster. */
class Transport {
	#nodes;
	#token;
	#turn = Math.floor(Math.random() * 1000);

	/** @param {import('./settings.js').Settings} settings */
	constructor(settings) {
		const { addresses, fallbacks } = settings;
		this.#nodes = Array.from(new Set([...addresses, ...fallbacks]), (base) => new Endpoint(base, !addresses.includes(base), settings));
		this.#token = settings.token;
	}

	/**
	 * Resolves to a node's response, or rejects with the error that a function would get.
	 * @type {(request: Request, signal?: AbortSignal) => Promise<Response>}
	 */
	async perform(request, signal) {
		const id = request.id ?? newID();
		/** @type {Endpoint[]} */
		let tried = []; // in this round over all nodes
		/** @type {Problem} */
		let problem = { code: 'unavailable', detail: "the time ran out before the request's turn", resend: 'safe' };
		for (let attempt = 1; timeLeft(request) > 0; attempt++) {
			signal?.throwIfAborted();
			const node = this.#pick(tried);
			tried = tried.length + 1 === this.#nodes.length ? [] : [...tried, node];
			const resend = request.lost && request.repeat === 'ask' && { 'X-Covey-Resend': 'unknown' };
			const headers = { ...request.headers, ...resend, 'X-Covey-Request-Id': id, Authorization: `Bearer ${this.#token}` };
			/** @type {Exchange} */
			const exchange = { ...request, headers, lane: request.lane ?? 'quick' };
			try {
				const response = await this.#attempt(node, exchange, request, signal);
				const found = problemOf(response, node.base, request);
				if (found === undefined) {
					return response;
				}
				problem = found;
			} catch (err) {
				signal?.throwIfAborted();
				node.failed = performance.now();
				const detail = `${node.base}: ${err instanceof Error && err.message || err}`;
				problem = { code: err instanceof Untrusted ? 'untrusted' : 'unavailable', detail, resend: exchange.sent ? 'if_idempotent' : 'safe' };
			}
			if (problem.resend === 'if_idempotent' && request.repeat !== 'reads') {
				request.lost ||= problem.detail;
			}
			let pause = problem.retryAfterMs ?? 0;
			if (problem.code === 'draining' && this.#nodes.length > 1) {
				node.failed = performance.now();
				pause = 0;
			}
			const rounds = Math.floor(attempt / this.#nodes.length);
			// A node without a quorum has already waited for an election, so only the others are worth trying.
			const hopeless = problem.resend === 'no' || (rounds > 0 && ['no_quorum', 'untrusted'].includes(problem.code));
			const unsafe = request.lost && request.repeat === 'never';
			if (hopeless || unsafe || attempt >= Math.max(maxAttempts, this.#nodes.length)) {
				break;
			}
			if (rounds > 0) {
				pause = Math.max(pause, Math.min(minBackoff * 2 ** (rounds - 1), maxBackoff) * (0.5 + Math.random() / 2));
			}
			if (pause >= timeLeft(request)) {
				break;
			}
			await sleep(pause, undefined, { signal }).catch(() => {}); // The next round throws the signal's own reason.
		}
		const settled = problem.resend === 'no' && problem.code !== 'not_idempotent' && request.repeat !== 'publishes';
		throw request.lost && !settled ? platformError('OutcomeUnknown', `request ${id} may have taken effect: ${request.lost}`) : errorOf(problem);
	}

	/**
	 * Takes turns among the nodes that work. Failing that, it returns the one that has failed longest ago.
	 * @type {(tried: Endpoint[]) => Endpoint}
	 */
	#pick(tried) {
		const untried = this.#nodes.filter((node) => !tried.includes(node));
		const working = untried.filter((node) => !node.failed);
		const preferred = working.filter((node) => !node.isFallback);
		untried.filter((node) => node.failed && !(node.isFallback && preferred.length > 0)).forEach((node) => check(node));
		if (preferred.length > 0) {
			return preferred[this.#turn++ % preferred.length];
		}
		return working[0] ?? untried.reduce((oldest, node) => node.failed < oldest.failed ? node : oldest);
	}

	/**
	 * Waits for a response for as long as the node answers others. It counts its ticks, because this process may stand still too.
	 * @type {(node: Endpoint, exchange: Exchange, request: Request, signal?: AbortSignal) => Promise<Response>}
	 */
	async #attempt(node, exchange, request, signal) {
		const { repeat, seconds = quick, deadline = Infinity } = request;
		const isLarge = (exchange.body?.length ?? 0) > confirmAbove; // It may fill the link, and so delay the probes.
		const giveUp = new AbortController();
		const pass = () => giveUp.abort(signal?.reason);
		const stop = () => giveUp.abort(new Error('the node does not respond'));
		const left = deadline - performance.now();
		const timer = left < 2 ** 31 ? setTimeout(stop, left) : undefined; // A longer timer would fire at once.
		let [quiet, waited, tick] = [0, 0, performance.now()];
		const watch = setInterval(() => {
			quiet = node.heard >= tick ? 0 : quiet + 1;
			const step = performance.now() - tick;
			tick += step;
			if (request.progress !== undefined) { // A node that answers others is receiving or storing a large body.
				request.progress = isLarge && quiet === 0 ? tick : request.progress + Math.max(step - 1100, 0);
			}
			waited += exchange.sent ? 1 : 0;
			if (quiet > 0) {
				check(node);
			}
			let moves = false;
			if (quiet >= (isLarge ? 2 * suspect : suspect)) {
				node.failed = tick;
				const canMove = !exchange.sent || !['ask', 'never'].includes(repeat);
				moves = canMove && this.#nodes.some((other) => !other.failed);
			}
			if (moves || quiet >= silent || waited >= (isLarge ? slow : seconds) || timeLeft(request) <= 0) {
				stop();
			}
		}, 1000);
		signal?.addEventListener('abort', pass);
		try {
			const response = await node.send(exchange, giveUp.signal);
			if (response.headers.connection !== 'close') { // A node that shuts down says that.
				node.failed = 0;
			}
			return response;
		} finally {
			clearInterval(watch);
			clearTimeout(timer);
			signal?.removeEventListener('abort', pass);
		}
	}
}

/**
 * Finds out in the background whether a node is ready, so that no request has to. An idle client sends no probes.
 * @param {Endpoint} node
 */
async function check(node) {
	if (node.probing || performance.now() - node.probed < 900) {
		return;
	}
	node.probing = true;
	node.probed = performance.now();
	const response = await node.send({ method: 'GET', path: '/readyz', headers: {}, lane: 'probe' }, AbortSignal.timeout(silent * 500)).catch(() => {});
	node.failed = response?.status === 200 ? 0 : performance.now();
	node.probing = false;
}

/**
 * Returns the error document of a response, or makes one up if no node has written it.
 * @type {(response: Response, base: string, request: Request) => Problem | undefined}
 */
function problemOf({ status, headers, body }, base, request) {
	if (headers['x-covey-error'] || (status >= 400 && headers['content-type'] === 'application/problem+json')) {
		try {
			const problem = JSON.parse(body.toString());
			const retryAfterMs = Math.min(Number(headers['retry-after']) || 0, silent) * 1000;
			if (problem.code && problem.resend) {
				return { ...problem, detail: problem.detail || problem.title, retryAfterMs, unhandled: headers['x-covey-function-error'] === 'Unhandled' };
			}
		} catch {
			// A proxy has replaced the body.
		}
	} else if (headers['x-covey-request-id'] && (status < 300 || request.repeat === 'ask')) { // A function may return any status.
		if (Number(headers['x-covey-length'] ?? body.length) !== body.length) { // A proxy can hide a cut.
			throw new Error('the response is incomplete');
		}
		return undefined;
	}
	if (body.includes('Client sent an HTTP request to an HTTPS server')) {
		return { code: 'bad_request', resend: 'no', detail: `the node expects HTTPS; use the address ${base.replace('http:', 'https:')}` };
	}
	return {
		code: { 401: 'denied', 403: 'denied', 413: 'too_large' }[status] ?? 'unavailable',
		resend: status === 408 || status === 429 || status >= 500 ? 'if_idempotent' : 'no',
		detail: `${base} answered ${status}, but not as a Covey node; check the address and any proxy in between`,
	};
}

/** @type {(problem: Problem) => CoveyError} */
function errorOf({ code, detail, resend, retryAfterMs, error, unhandled }) {
	if (error) {
		return functionError(error, { unhandled });
	}
	if (code === 'untrusted') {
		return platformError('Untrusted', `${detail}; use a token of this cluster, or name its CA in COVEY_CA`);
	}
	if (resend !== 'no') {
		return new CoveyError(code, detail, { platform: true, notStarted: true, retryAfterMs });
	}
	return platformError(errorTypes[code] ?? code, detail);
}

module.exports = { Transport, errorOf, newID, newIDs, quick, slow };
