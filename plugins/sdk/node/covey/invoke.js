// Invokes other functions, and encodes and decodes payloads.
'use strict';

const { CoveyError } = require('./errors.js');
const { isExact, strictJSON } = require('./json.js');
const { log } = require('./log.js');
const shared = require('./shared.js');

// encode returns the body and content type for a value. Values other than bytes and
// strings are encoded as JSON.
function encode(value) {
	if (typeof value === 'string') {
		return { body: Buffer.from(checkText(value)), contentType: 'text/plain; charset=utf-8' };
	}
	if (value instanceof Uint8Array) {
		return { body: value, contentType: 'application/octet-stream' };
	}
	if (value instanceof ArrayBuffer || value instanceof SharedArrayBuffer) {
		return { body: new Uint8Array(value), contentType: 'application/octet-stream' };
	}
	const json = isExact() ? strictJSON(value) : JSON.stringify(value) ?? 'null';
	return { body: Buffer.from(json), contentType: 'application/json' };
}

/**
 * Returns a string, or throws if UTF-8 cannot hold it.
 * @type {(value: string) => string}
 */
function checkText(value) {
	if (isExact() && /\p{Surrogate}/u.test(value)) {
		throw new TypeError('the string has half of a surrogate pair, which UTF-8 cannot hold');
	}
	return value;
}

const bytes = /^application\/octet-stream\s*(?:;|$)/i;
// The Python and Go SDKs send this type. A version without exact values parses such bytes as JSON.
const bytesOfOtherSDKs = 'application/octet-stream; type=bytes';
const json = /^application\/(?:[^;]+\+)?json\s*(?:;|$)/i;
const text = /^text\//i;
// Clients send these types by default, regardless of the body (for example, curl -d).
const generic = /^application\/(?:octet-stream|x-www-form-urlencoded)\s*(?:;|$)/i;

// textOf returns undefined if body is not UTF-8, because toString replaces such bytes.
function textOf(body) {
	const decoded = body.toString();
	return decoded.includes('\ufffd') && !Buffer.from(decoded).equals(body) ? undefined : decoded;
}

function parse(body) {
	const decoded = textOf(body);
	if (decoded === undefined) {
		throw new SyntaxError('the JSON is not in UTF-8');
	}
	return parseValue(decoded);
}

// An integer beyond 2^53 is at least 9e15, so times in microseconds skip the slow check. This also matches within a string.
const longInteger = /(?<![\d."])(?:\d{17,}|9\d{15})(?![\d.eE"])/;
let hasWarned = false;

/**
 * Parses a payload, a result or an item. With exact values, it throws a RangeError instead of rounding an integer.
 * @type {(source: string) => unknown}
 */
function parseValue(source) {
	const unmarked = source[0] === '\ufeff' ? source.slice(1) : source;
	if (!isExact()) {
		return parseText(unmarked);
	}
	const value = JSON.parse(unmarked);
	if (longInteger.test(unmarked) && roundsAnInteger(unmarked)) {
		throw new RangeError('the JSON has an integer beyond 2^53, which JavaScript would round; send it as a string, or parse the raw bytes');
	}
	return value;
}

// parseText is JSON.parse, but warns once in each process if that rounds an integer.
function parseText(source) {
	const value = JSON.parse(source);
	if (!hasWarned && longInteger.test(source) && roundsAnInteger(source)) {
		hasWarned = true;
		log.warn('JavaScript has rounded an integer beyond 2^53 in JSON; send it as a string, or parse the raw bytes, such as context.payload');
	}
	return value;
}

// roundsAnInteger takes valid JSON. It drops the escapes first, because a pattern for strings with escapes could overflow the stack.
function roundsAnInteger(source) {
	for (const [token] of source.replace(/\\./g, '').matchAll(/"[^"]*"|[\d.eE+-]+/g)) {
		if (/^-?\d{16,}$/.test(token) && String(Number(token)) !== token) {
			return true;
		}
	}
	return false;
}

// decode parses a body as JSON if the content type is JSON or missing, and throws
// SyntaxError if it is invalid. It returns UTF-8 text as a string and anything else as bytes.
// A form is parsed as JSON if possible, and so is application/octet-stream without exact values.
function decode(body, contentType) {
	if (isExact() && bytes.test(contentType)) {
		return body;
	}
	const isUntyped = contentType === '' || contentType === bytesOfOtherSDKs;
	if (isUntyped || contentType === 'application/json' || json.test(contentType)) {
		return parse(body);
	}
	if (text.test(contentType)) {
		return textOf(body) ?? body;
	}
	if (generic.test(contentType)) {
		if (body[0] === 0x7b || body[0] === 0x5b) {
			try {
				return parse(body);
			} catch (err) {
				rethrowRounding(err); // Otherwise it only looked like JSON.
			}
		}
		if (contentType.length > 24) {
			return textOf(body) ?? body; // A form.
		}
	}
	return body;
}

/** @type {(err: unknown) => void} */
function rethrowRounding(err) {
	if (err instanceof RangeError) {
		throw err;
	}
}

const emptyBody = { body: new Uint8Array(0), contentType: 'application/json' };

/**
 * Reports whether a submitted task runs at once, in this process.
 * @returns {boolean}
 */
const isEager = () => process.env.COVEY_EAGER === '1';

// backend returns what serves the operations of a Client with that cluster, or of the module if it is undefined.
// It has ask, as shared.host does.
function backend(remote, context, what) {
	if (!shared.fake && shared.eager && isEager()) {
		return shared.eager().before((outer) => usualBackend(remote, outer, what));
	}
	return usualBackend(remote, context, what);
}

function usualBackend(remote, context, what) {
	const found = shared.fake ?? remote ?? shared.host;
	if (found) {
		return found;
	}
	if (context) { // The test of a handler must not reach the cluster that its author has logged in to.
		throw new Error(`${what}: there is no node; pass a stub to testContext, or use fakeCluster`);
	}
	return require('./remote.js').fromEnvironment;
}

// within calls work with a signal that also aborts after timeout milliseconds. Both may be undefined.
async function within(timeout, signal, work) {
	if (timeout === undefined) {
		return work(signal);
	}
	if (!(timeout >= 0)) {
		throw new CoveyError('InvalidRequest', `a timeout must be a number of milliseconds from 0 up, not ${timeout}`, { platform: true });
	}
	signal?.throwIfAborted();
	const both = new AbortController();
	const pass = () => both.abort(signal.reason);
	const expire = () => both.abort(new CoveyError('Timeout', 'the timeout has ended', { platform: true }));
	const timer = timeout < 2 ** 31 ? setTimeout(expire, timeout) : undefined; // A longer timer would fire at once.
	signal?.addEventListener('abort', pass, { once: true });
	try {
		return await work(both.signal);
	} finally {
		clearTimeout(timer);
		signal?.removeEventListener('abort', pass);
	}
}

/**
 * Returns the options, or throws if one is not among the known ones, as when it is misspelled.
 * @type {<T>(options: T, known: string[]) => T}
 */
function checkOptions(options, known) {
	for (const name in options) {
		if (isExact() && !known.includes(name)) {
			throw new TypeError(`there is no option ${name}; the options are ${known.join(', ')}`);
		}
	}
	return options;
}

async function invoke(name, payload, options = {}, remote) {
	checkOptions(options, ['contentType', 'context', 'raw', 'signal', 'timeout']);
	const context = options.context ?? shared.storage.getStore();
	if (Object.hasOwn(context ?? {}, 'invoke')) {
		return context.invoke(name, payload); // A test stub.
	}
	const { body, contentType } = payload === undefined ? emptyBody : encode(payload);
	const to = backend(remote, context, `invoke ${name}`);
	// The async context may be that of another call, as in a pooled connection's callback.
	const reply = await within(options.timeout, options.signal ?? options.context?.stopSignal, (signal) => to.ask(context, 'invoke', String(name), body, {
		contentType: options.contentType ?? contentType, signal, remaining: options.context?.getRemainingTimeInMillis(),
	}));
	return options.raw ? reply.body : decodeReply(reply);
}

// decodeReply is a lenient decode. It returns the bytes if the content type is missing
// or wrong.
function decodeReply({ body, contentType }) {
	if (contentType === '' || (body.length === 0 && !isExact())) {
		return body;
	}
	try {
		return decode(body, contentType);
	} catch (err) {
		rethrowRounding(err);
		return body;
	}
}

module.exports = { backend, checkOptions, checkText, decode, decodeReply, encode, invoke, isEager, parseText, parseValue, within };
