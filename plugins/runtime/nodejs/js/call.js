// Runs the handler for one call and sends its response.
'use strict';

const { Context } = require('./covey/context.js');
const { CoveyError } = require('./covey/errors.js');
const { checkText, decode, encode } = require('./covey/invoke.js');
const { strictJSON } = require('./covey/json.js');
const shared = require('./covey/shared.js');
const codec = require('./codec.js');
const { endLines } = require('./console.js');
const { failureOf } = require('./failure.js');
const { flags, maxPayload, types } = require('./frames.js');

const { kinds } = codec;

function attributesOf(pairs) {
	const attributes = {};
	for (const [name, value] of pairs) {
		if (!Object.hasOwn(attributes, name)) {
			// Plain assignment would mishandle the name "__proto__".
			Object.defineProperty(attributes, name, { value, enumerable: true, configurable: true, writable: true });
		}
	}
	return attributes;
}

// withType applies a default content type to a response.
function withType({ contentType, status, attributes }, fallback) {
	return { contentType: contentType || fallback, status, attributes };
}

class Call {
	// runtime holds the state shared by all calls, including the session.
	constructor(runtime, id, head, body) {
		this.runtime = runtime;
		this.id = id;
		this.finished = false;
		this.began = 0;
		// Spreading head into a new object would give each call its own hidden class,
		// which defeats V8's inline caches.
		head.deadline = head.remaining > 0 ? new Date(Date.now() + head.remaining) : undefined;
		head.attributes = attributesOf(head.attributes);
		head.payload = body;
		this.context = new Context(head);
		this.largeOutput = head.largeOutput;
		this.streaming = false;
		this.credit = 0;
		this.wake = null; // resumes a stream that is waiting for credit
		this.cancelled = false;
		this.failTimer = undefined; // set after an uncaught error
	}

	run() {
		this.began = performance.now();
		shared.storage.run(this.context, runHandler, this);
	}

	cancel() {
		if (this.finished || this.cancelled) {
			return;
		}
		this.cancelled = true;
		this.context.cancel();
		this.wake?.();
	}

	grant(n) {
		this.credit += n;
		if (this.credit > 2 ** 32) {
			throw new codec.ProtocolError('credit overflows');
		}
		this.wake?.();
	}

	// respond completes the call with the handler's return value.
	respond(value) {
		if (this.finished || this.streaming) {
			return;
		}
		if (value?.[Symbol.toStringTag] === 'Response') { // instanceof would load fetch.
			require('./worker.js').respond(value, this.context).then((body) => this.respond(body), (err) => this.fail(err, kinds.unhandled));
			return;
		}
		if (isStream(value)) {
			this.streaming = true;
			this.stream(value);
			return;
		}
		try {
			this.sendResponse(value);
		} catch (err) {
			this.fail(err, kinds.unhandled);
		}
	}

	sendResponse(value) {
		let body;
		let contentType;
		if (typeof value === 'string') {
			[body, contentType] = [encodable(() => checkText(value)), 'text/plain; charset=utf-8'];
		} else if (typeof value === 'object' && value !== null && (value instanceof Uint8Array || value instanceof ArrayBuffer)) {
			({ body, contentType } = encode(value));
		} else {
			[body, contentType] = [jsonOf(value, this.runtime.strictResults), 'application/json'];
		}
		const limit = this.runtime.maxOutput;
		if (body.length * 3 > limit && Buffer.byteLength(body) > limit) {
			if (this.largeOutput) {
				this.streaming = true;
				this.stream([body], contentType);
				return;
			}
			throw new CoveyError('ResponseTooLarge', `the response exceeds the limit of ${limit} bytes; ` +
				'put the data in a bucket, or raise `covey start --max-body` on every node');
		}
		const { response } = this.context;
		const stats = this.runtime.stats(this.began);
		this.runtime.session.output.message(types.result, this.id, (w) => {
			codec.writeResult(w, withType(response, contentType), stats);
		}, body);
		this.end();
	}

	// fail completes the call with an error.
	fail(err, kind) {
		if (this.finished) {
			return;
		}
		const failure = failureOf(err, kind);
		this.runtime.session.output.failure(types.error, this.id, (w) => codec.writeFailure(w, failure));
		this.end();
	}

	end() {
		this.finished = true;
		clearTimeout(this.failTimer);
		endLines(this.context);
		this.context.end();
		this.wake?.();
		this.runtime.session.done(this.id);
	}

	// stream sends the chunks of an iterable, with backpressure.
	async stream(iterable, contentType) {
		let begun = false;
		try {
			for await (const piece of iterable) {
				const bytes = bytesOf(piece);
				if (!begun) {
					begun = true;
					this.begin(contentType ?? (typeof piece === 'string' ? 'text/plain; charset=utf-8' : 'application/octet-stream'));
				}
				const wait = this.send(bytes);
				if (wait !== undefined) {
					await wait;
				}
				if (this.finished) {
					return;
				}
			}
			if (!begun) {
				this.streaming = false;
				this.respond(Buffer.alloc(0));
				return;
			}
			if (!this.finished) {
				this.runtime.session.output.chunk(this.id, Buffer.alloc(0), flags.end);
				this.end();
			}
		} catch (err) {
			this.fail(err, kinds.unhandled);
		}
	}

	begin(contentType) {
		const { response } = this.context;
		this.credit += this.runtime.session.peerWindow;
		const none = { run: 0, init: 0, cpu: 0, peakMemory: 0 };
		this.runtime.session.output.stream(types.result, this.id, (w) => {
			codec.writeResult(w, withType(response, contentType), none);
		});
	}

	// send sends one chunk. It returns a promise only if it has to wait for credit.
	send(bytes) {
		if (bytes.length <= this.credit && bytes.length <= maxPayload && !this.cancelled && !this.finished) {
			this.credit -= bytes.length;
			this.runtime.session.output.chunk(this.id, bytes, 0);
			return undefined;
		}
		return this.sendSlowly(bytes);
	}

	async sendSlowly(bytes) {
		for (let at = 0; at < bytes.length;) {
			while (this.credit <= 0 && !this.cancelled && !this.finished) {
				await new Promise((resolve) => (this.wake = resolve));
				this.wake = null;
			}
			if (this.finished) {
				return;
			}
			if (this.cancelled) {
				throw new CoveyError('Cancelled', 'the caller stopped reading the stream');
			}
			const n = Math.min(this.credit, bytes.length - at, maxPayload);
			this.credit -= n;
			this.runtime.session.output.chunk(this.id, bytes.subarray(at, at + n), 0);
			at += n;
		}
	}
}

function eventOf({ payload, contentType }) {
	const empty = payload.length === 0 && (contentType === '' || contentType.startsWith('application/json'));
	return empty ? {} : decode(payload, contentType);
}

// runHandler runs in the call's async context.
function runHandler(call) {
	const { context, runtime: { handler, withClient } } = call;
	let event;
	try {
		event = handler.raw === true ? {} : eventOf(context);
		event = withClient ? withClient(event, context) : event;
	} catch (err) {
		call.fail(new CoveyError('InvalidInput', err.message, { final: true }), kinds.function);
		return;
	}
	try {
		if (handler.length >= 3) {
			runCallback(call, handler, event);
			return;
		}
		const value = handler(event, context);
		if (typeof value?.then === 'function') {
			value.then((v) => call.respond(v), (err) => call.fail(err, kinds.unhandled));
		} else {
			call.respond(value);
		}
	} catch (err) {
		call.fail(err, kinds.unhandled);
	}
}

// runCallback runs a callback-style handler, which may also return a promise.
function runCallback(call, handler, event) {
	const value = handler(event, call.context, (err, answer) => {
		if (err !== undefined && err !== null) {
			call.fail(err, kinds.function);
		} else {
			call.respond(answer);
		}
	});
	if (typeof value?.then === 'function') {
		value.then((v) => v !== undefined && call.respond(v), (err) => call.fail(err, kinds.unhandled));
	}
}

// isStream reports whether value is an async iterable or a generator object.
function isStream(value) {
	if (typeof value !== 'object' || value === null) {
		return false;
	}
	return typeof value[Symbol.asyncIterator] === 'function' ||
		(typeof value.next === 'function' && typeof value[Symbol.iterator] === 'function');
}

function bytesOf(piece) {
	if (typeof piece === 'string') {
		return Buffer.from(piece);
	}
	if (piece instanceof Uint8Array) {
		return piece;
	}
	throw badResult(`a stream must yield strings or bytes, not ${piece === null ? 'null' : typeof piece}`);
}

function jsonOf(value, strict) {
	return encodable(() => (strict ? strictJSON(value) : JSON.stringify(value) ?? 'null'));
}

/**
 * Returns the text of a result, or throws BadResult.
 * @type {(encodeResult: () => string) => string}
 */
function encodable(encodeResult) {
	try {
		return encodeResult();
	} catch (err) {
		throw badResult(err?.message);
	}
}

// badResult is final, because a retry would repeat the handler's work.
function badResult(reason) {
	return new CoveyError('BadResult', `the handler's result cannot be encoded: ${reason}`, { final: true });
}

module.exports = { Call, isStream };
