// Invokes other functions, and encodes and decodes payloads.
'use strict';

const { log } = require('./log.js');
const shared = require('./shared.js');

// encode returns the body and content type for a value. Values other than bytes and
// strings are encoded as JSON.
function encode(value) {
	if (typeof value === 'string') {
		return { body: Buffer.from(value), contentType: 'text/plain; charset=utf-8' };
	}
	if (value instanceof Uint8Array) {
		return { body: value, contentType: 'application/octet-stream' };
	}
	if (value instanceof ArrayBuffer || value instanceof SharedArrayBuffer) {
		return { body: new Uint8Array(value), contentType: 'application/octet-stream' };
	}
	return { body: Buffer.from(JSON.stringify(value) ?? 'null'), contentType: 'application/json' };
}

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
	if (decoded[0] === '\ufeff') {
		throw new SyntaxError('the JSON begins with a byte order mark');
	}
	return parseText(decoded);
}

// An integer beyond 2^53 is at least 9e15, so times in microseconds skip the slow check. This also matches within a string.
const longInteger = /(?<![\d."])(?:\d{17,}|9\d{15})(?![\d.eE"])/;
let hasWarned = false;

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
// A body with a generic content type is parsed as JSON if possible.
function decode(body, contentType) {
	if (contentType === '' || contentType === 'application/json' || json.test(contentType)) {
		return parse(body);
	}
	if (text.test(contentType)) {
		return textOf(body) ?? body;
	}
	if (generic.test(contentType)) {
		if (body[0] === 0x7b || body[0] === 0x5b) {
			try {
				return parse(body);
			} catch {
				// It only looked like JSON.
			}
		}
		if (contentType.length > 24) {
			return textOf(body) ?? body; // A form.
		}
	}
	return body;
}

const emptyBody = { body: new Uint8Array(0), contentType: 'application/json' };

async function invoke(name, payload, options = {}) {
	const context = options.context ?? shared.storage.getStore();
	if (Object.hasOwn(context ?? {}, 'invoke')) {
		return context.invoke(name, payload); // A test stub.
	}
	if (!shared.host) {
		throw new Error(`invoke ${name}: there is no node; pass an invoke stub to testContext`);
	}
	const { body, contentType } = payload === undefined ? emptyBody : encode(payload);
	const reply = await shared.host.invoke(context, String(name), body, {
		contentType: options.contentType ?? contentType,
		// The async context may be that of another call, as in a pooled connection's callback.
		signal: options.signal ?? options.context?.stopSignal,
		remaining: options.context?.getRemainingTimeInMillis(),
	});
	return options.raw ? reply.body : decodeReply(reply);
}

// decodeReply is a lenient decode. It returns the bytes if the content type is missing
// or wrong.
function decodeReply({ body, contentType }) {
	if (contentType === '' || body.length === 0) {
		return body;
	}
	try {
		return decode(body, contentType);
	} catch {
		return body;
	}
}

module.exports = { decode, encode, invoke, parseText };
