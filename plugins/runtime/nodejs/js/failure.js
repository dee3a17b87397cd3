// Converts errors to the failures reported to the node.
'use strict';

const { CoveyError } = require('./covey/errors.js');
const { kinds } = require('./codec.js');

// failureOf converts an error that a handler threw (kind unhandled), passed to its
// callback (kind function) or threw while loading (kind init). A thrown CoveyError
// counts as handled.
function failureOf(err, kind) {
	try {
		return describe(err, kind);
	} catch {
		// A getter on the error threw.
		return { kind, type: 'Error', message: 'unreadable error', stack: '' };
	}
}

function describe(err, kind) {
	if (err instanceof CoveyError) {
		const actualKind = kind === kinds.unhandled && !err.unhandled ? kinds.function : kind;
		const stack = err.unhandled ? err.remoteStack : kind === kinds.init ? trim(err.stack) : '';
		const retryAfterMs = Math.ceil(Math.min(Math.max(Number(err.retryAfterMs) || 0, 0), 1e9));
		return { kind: actualKind, type: err.type, message: err.message, stack, final: err.final === true, retryAfterMs };
	}
	if (typeof err !== 'object' || err === null) {
		return { kind, type: typeof err, message: String(err), stack: kind === kinds.function ? '' : `thrown: ${String(err)}` };
	}
	const stack = kind === kinds.function ? '' : trim(withCause(err)) || `thrown: ${String(err)}`;
	return { kind, type: typeOf(err), message: trim(err.message ?? err), stack };
}

// typeOf returns the first specific one of the error's name, class and code.
function typeOf(err) {
	for (const name of [err.name, err.constructor?.name, err.code]) {
		if (typeof name === 'string' && name !== '' && name !== 'Error' && name !== 'Object') {
			return name;
		}
	}
	return 'Error';
}

function withCause(err) {
	let text = String(err.stack ?? '');
	for (let depth = 0; err.cause instanceof Error && depth < 8; depth++) {
		err = err.cause;
		text += `\ncaused by: ${err.stack}`;
	}
	return text;
}

// trim removes runtime and Node loader frames from call stacks and require stacks.
function trim(text) {
	return String(text ?? '').split('\n').filter((line) => !(/^(?:\s+at|-) /.test(line) && hidden(line))).join('\n');
}

function hidden(line) {
	return line.includes(__dirname) || /node:(?:internal\/|async_hooks|diagnostics_channel)/.test(line);
}

module.exports = { failureOf };
