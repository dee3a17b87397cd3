// Lets the submissions that arrive during a request to their function share the next one. See plugins/DESIGN.md.
'use strict';

// A test's fake timers replace only the global ones.
const { clearTimeout, setImmediate, setTimeout } = process.getBuiltinModule?.('node:timers') ?? require('node:timers');
const { CoveyError } = require('./errors.js');
const { maxBody, maxBytes, maxCalls } = require('./options_gen.js');

/**
 * @typedef {import('./packed.js').Receipt} Receipt
 * @typedef {{
 *   app: string, target: string, body: Buffer, options: Record<string, string>, trace?: string,
 *   deadline: number, progress: number, submit(all: any[]): Promise<(Receipt | Error)[]>,
 * }} Operation
 * @typedef {{ operation: Operation, cost: number, keys: string[], resolve: (receipt: Receipt) => void, reject: (err: unknown) => void, timer?: NodeJS.Timeout }} Call
 */

// The longest that a submission waits for the request before it, which may be far away or stuck.
const lingerMs = 5;
// A request has one deadline, so only calls whose deadlines are this close share it.
const deadlineSpreadMs = 50;
// About what a call takes in its request's transaction, besides its payload and its options.
const fieldBytes = 512;

/** The submissions to one cluster. */
class Merger {
	/** @type {Map<string, Line>} */
	#lines = new Map();

	/**
	 * Resolves to the call's receipt once it is stored.
	 * @type {(operation: Operation) => Promise<Receipt>}
	 */
	submit(operation) {
		const name = `${operation.app}/${operation.target}`;
		const line = this.#lines.get(name) ?? new Line(() => this.#lines.delete(name));
		this.#lines.set(name, line);
		const { body, options } = operation;
		let cost = fieldBytes + body.length;
		for (const option in options) {
			cost += option.length + options[option].length;
		}
		const keys = [options['covey-key'], options['covey-dedup'], options['covey-unique']].filter(Boolean);
		const isAlone = body.length > maxBody || 'covey-retry-id' in options;
		return new Promise((resolve, reject) => line.add({ operation, cost: isAlone ? Infinity : cost, keys, resolve, reject }));
	}
}

/** The submissions of one function, in their order. */
class Line {
	#forget;
	/** @type {Call[]} */
	#waiting = [];
	/** The ordering, idempotency and unique keys in flight. A later call with one of them could overtake. */
	#held = new Set();
	/**
	 * The request for which further calls wait.
	 * @type {Call[] | undefined}
	 */
	#latest;
	#inFlight = 0;
	/** Whether the last request stored nothing. */
	#isFailing = false;
	#isScheduled = false;
	/** @type {NodeJS.Timeout | undefined} */
	#timer;

	/** @param {() => void} forget Is called once the line is idle. */
	constructor(forget) {
		this.#forget = forget;
	}

	/** @param {Call} call */
	add(call) {
		this.#waiting.push(call);
		const left = call.operation.deadline - performance.now();
		if (call.keys.length > 0 && left < 2 ** 31) { // It may wait for a call with a longer timeout.
			call.timer = setTimeout(() => {
				this.#waiting.splice(this.#waiting.indexOf(call), 1);
				call.reject(new CoveyError('unavailable', 'the timeout ended behind an earlier call with the same key', { platform: true, notStarted: true }));
				this.#schedule();
			}, left);
		}
		this.#schedule();
	}

	// This lets the present turn of the event loop end, so that the callers whom an answer has woken can join.
	#schedule() {
		if (!this.#isScheduled) {
			this.#isScheduled = true;
			setImmediate(() => {
				this.#isScheduled = false;
				this.#flush(this.#latest === undefined);
			});
		}
	}

	/** @param {boolean} all Also sends the calls that do not fill a request. */
	#flush(all) {
		let first = 0;
		while (first < this.#waiting.length) {
			const end = this.#endOfRequest(first);
			const mayGrow = end === this.#waiting.length && this.#waiting[first].cost < maxBytes;
			if (end === first || (mayGrow && !all)) {
				break;
			}
			this.#send(this.#waiting.slice(first, end));
			first = end;
		}
		this.#waiting.splice(0, first);
		if (this.#waiting.length > 0 && !all) {
			this.#timer ??= setTimeout(() => this.#flush(true), lingerMs);
		} else {
			clearTimeout(this.#timer);
			this.#timer = undefined;
		}
		if (this.#inFlight === 0 && !this.#isScheduled) {
			this.#forget();
		}
	}

	/** @type {(first: number) => number} */
	#endOfRequest(first) {
		let end = first;
		for (let bytes = 0; end < this.#waiting.length && end - first < maxCalls; end++) {
			const { cost, keys, operation } = this.#waiting[end];
			bytes += cost;
			const { deadline, trace } = this.#waiting[first].operation; // A request has only one of each.
			const isApart = bytes > maxBytes || Math.abs(operation.deadline - deadline) > deadlineSpreadMs || operation.trace !== trace;
			if ((end > first && isApart) || keys.some((key) => this.#held.has(key))) {
				break;
			}
		}
		return end;
	}

	/** @param {Call[]} calls */
	async #send(calls) {
		const keys = calls.flatMap((call) => call.keys);
		keys.forEach((key) => this.#held.add(key));
		calls.forEach((call) => clearTimeout(call.timer));
		this.#inFlight++;
		const [{ operation, cost }] = calls;
		if (cost < maxBytes) { // Nobody waits for an upload.
			this.#latest = calls;
		}
		if (!this.#isFailing) { // Only the time behind failing requests counts against the default timeout.
			operation.progress = performance.now();
		}
		const outcomes = await operation.submit(calls.map((call) => call.operation));
		outcomes.forEach((outcome, i) => outcome instanceof Error ? calls[i].reject(outcome) : calls[i].resolve(outcome));
		this.#isFailing = outcomes.every((outcome) => outcome instanceof Error);
		keys.forEach((key) => this.#held.delete(key));
		this.#inFlight--;
		if (this.#latest === calls) {
			this.#latest = undefined;
		}
		this.#schedule();
	}
}

module.exports = { Merger };
