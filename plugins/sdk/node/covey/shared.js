// State shared by all copies of the SDK in a process, so that a function's own bundled
// copy can still reach the runtime. Increment the number in the key when the shape
// changes.
'use strict';

// A bundle in the ES module format has no require, so the SDK asks process for Node's own modules where it can.
const { AsyncLocalStorage } = process.getBuiltinModule?.('node:async_hooks') ?? require('node:async_hooks');

const key = Symbol.for('covey.sdk.1');

if (!globalThis[key]) {
	const shared = {
		// storage tracks the context of the current call. It is wrong in the callbacks of a pooled
		// connection, so it only labels logs and requests, and holds the stubs of tests.
		storage: new AsyncLocalStorage(),
		// host is set by the runtime and undefined in a unit test:
		//   invoke(context, name, body, { contentType, signal, remaining }) → Promise<{ body, contentType }>,
		//   for the copies of earlier releases
		//   ask(context, op, target, body, { contentType, signal, attributes }) → Promise<{ body, contentType, attributes }>
		//   write(line), which writes a log line
		//   exactValues, which is true unless the version was deployed without them
		//   declare(declaration), which takes each task while a function with tasks loads, and is otherwise undefined
		host: undefined,
		// fake is the open fakeCluster, if any. It has ask too.
		fake: undefined,
		// tasks.js makes these two maps, by name. A copy of an earlier release does not know them.
		tasks: undefined,
		middleware: undefined,
		// eager loads eager.js. tasks.js sets it, because only a process with tasks can run any at once.
		eager: undefined,
	};
	Object.defineProperty(globalThis, key, { value: shared });
}

module.exports = globalThis[key];
