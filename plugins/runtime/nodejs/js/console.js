// Turns console output into log lines with a level and a request id.
'use strict';

const fs = require('node:fs');
const { formatWithOptions, inspect } = require('node:util');
const shared = require('./covey/shared.js');
const { write } = require('./covey/log.js');

const stderr = 2;
// timeoutMs is how long a write waits on a full pipe.
const timeoutMs = 5000;

const plain = { colors: false };

function replace(console) {
	const print = (level) => (...args) => {
		write(level, formatWithOptions(plain, ...args), undefined, shared.storage.getStore()?.requestId ?? '');
	};
	// The other console methods delegate to these.
	console.log = console.info = print('info');
	console.debug = print('debug');
	console.warn = print('warn');
	console.error = print('error');
	console.dir = (value, options) => console.log('%s', inspect(value, { customInspect: false, ...options }));
}

// unfinished maps each tagged stream to the tag of its unfinished line.
const unfinished = new Map();

// tagOf returns the prefix that assigns a line to a call. See plugins/frame/DESIGN.md.
function tagOf(context) {
	return /^[ -~]+$/.test(context?.requestId ?? '') ? `\x1e${context.requestId}\x1f` : '';
}

// tagStreams tags each line that is written to process.stdout or process.stderr. Node creates
// them on first use, which takes milliseconds.
function tagStreams() {
	for (const name of ['stdout', 'stderr']) {
		const { get } = Object.getOwnPropertyDescriptor(process, name);
		let stream;
		Object.defineProperty(process, name, { get: () => (stream ??= tagStream(get.call(process))) });
	}
}

function tagStream(stream) {
	const { write } = stream;
	stream.write = (chunk, encoding, done) => {
		if (!(typeof chunk === 'string' || chunk instanceof Uint8Array) || chunk.length === 0) {
			return write.call(stream, chunk, encoding, done);
		}
		const text = Buffer.from(chunk, typeof encoding === 'string' ? encoding : undefined).toString('latin1');
		const [tag, open] = [tagOf(shared.storage.getStore()), unfinished.get(stream)];
		const start = open === tag ? '' : open === undefined ? tag : `\n${tag}`;
		if (text.endsWith('\n')) {
			unfinished.delete(stream);
		} else {
			unfinished.set(stream, tag);
		}
		return write.call(stream, start + text.replace(/\n(?!$)/g, () => `\n${tag}`), 'latin1', typeof encoding === 'function' ? encoding : done);
	};
	return stream;
}

// endLines ends the lines that a call has left unfinished.
function endLines(context) {
	for (const [stream, tag] of unfinished) {
		if (tag === tagOf(context)) {
			shared.storage.run(context, () => stream.write('\n'));
		}
	}
}

// writeAll writes synchronously, so that no output is lost if the process dies. It
// retries on EAGAIN because process.stderr may have made the pipe non-blocking.
function writeAll(fd, text) {
	const bytes = Buffer.from(text);
	const until = Date.now() + timeoutMs;
	for (let at = 0; at < bytes.length;) {
		try {
			at += fs.writeSync(fd, bytes, at);
		} catch (err) {
			if (err.code !== 'EAGAIN' || Date.now() > until) {
				return; // The reader has gone away.
			}
			Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1);
		}
	}
}

function writeLog(line) {
	writeAll(stderr, line);
}

module.exports = { endLines, replace, tagStreams, writeLog };
