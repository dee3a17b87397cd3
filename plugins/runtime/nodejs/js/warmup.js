// Warms up an idle process by loading and calling dummy functions, so that the code on
// the cold start path is already compiled. It has no other lasting effect.
'use strict';

const path = require('node:path');
const { formatWithOptions } = require('node:util');
const { format } = require('./covey/log.js');
const { Writer } = require('./codec.js');
const { types, writeHeader } = require('./frames.js');
const { Output } = require('./output.js');
const { Runtime } = require('./runtime.js');

// The most commonly used built-in modules. Importing them also builds their ES module
// facades.
const common = [
	'assert', 'buffer', 'child_process', 'crypto', 'events', 'fs', 'fs/promises', 'http', 'https', 'module', 'os', 'path', 'process',
	'querystring', 'stream', 'stream/promises', 'string_decoder', 'timers/promises', 'url', 'util', 'zlib',
];

const calls = 20;
// On a busy node, as while a function scales out, calls need the CPU more than a warm-up does. So that
// begins only after delayFactor times as long as the start has waited, up to maxDelay milliseconds.
const delayFactor = 20;
const maxDelay = 5000;

// warmUp stops as soon as wanted() is true, because a caller is then waiting for the process.
async function warmUp(wanted) {
	const steps = [
		...common.map((name) => () => import(`node:${name}`)),
		() => format('info', formatWithOptions({}, 'dummy %s', 1), { n: 1 }, 'dummy'),
		...['script.handler', 'module.handler'].map((handler) => () => exercise(handler)),
	];
	const { user, system } = process.cpuUsage();
	const waited = Math.max(performance.now() - (user + system) / 1000, 0);
	await new Promise((resolve) => setTimeout(resolve, Math.min(delayFactor * waited, maxDelay)).unref());
	for (const step of steps) {
		await new Promise(setImmediate); // The loop reads the socket first.
		if (wanted()) {
			return;
		}
		await step();
	}
}

function exercise(handler) {
	return new Promise((resolve) => {
		const runtime = new Runtime(new Output(-1, null), {
			exit: resolve, // A failed warm-up only makes the cold start slower.
			ready: () => {
				for (let n = 0; n < calls; n++) {
					push(runtime, types.invoke, n + 1, writeInvoke, Buffer.from(JSON.stringify({ n, name: 'quail' })));
				}
				runtime.drain();
			},
		});
		push(runtime, types.setup, 0, null, writeSetup(handler));
	});
}

function push(runtime, type, id, writeHead, body) {
	const w = new Writer(4096);
	w.at = 16;
	writeHead?.(w);
	const head = w.at - 16;
	w.bytes(body);
	writeHeader(w.buffer, 0, w.at - 16, type, 0, head, id);
	runtime.session.push(w.buffer, w.at);
}

function writeSetup(handler) {
	const w = new Writer(4096);
	['dummy', 'dummy'].forEach((text) => w.string(text));
	w.uint(1);
	[handler, path.join(__dirname, 'dummy'), ''].forEach((text) => w.string(text));
	[0, 0, 1, 0].forEach((n) => w.uint(n)); // memory, timeout, concurrency, preparing
	w.attributes([]);
	return w.buffer.subarray(0, w.at);
}

function writeInvoke(w) {
	w.string('dummy');
	w.uint(1);
	w.millis(1000);
	['dummy', 'dummy'].forEach((text) => w.string(text));
	w.uint(1);
	['node', 'application/json', ''].forEach((text) => w.string(text));
	w.uint(0);
	w.attributes([['name', 'value']]);
}

module.exports = { warmUp };
