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

module.exports = { replace, writeLog };
