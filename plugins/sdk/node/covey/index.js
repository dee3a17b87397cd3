// The SDK for Node.js: for Covey functions, and for the programs that call them. index.d.ts documents what is exported.
'use strict';

const { Context, current, testContext, withContext } = require('./context.js');
const { CoveyError } = require('./errors.js');
const calling = require('./invoke.js');
const { log } = require('./log.js');
const platform = require('./platform.js');

const { Bucket, Source, Store, progress } = platform;
const { checkOptions } = calling;

// operationsOn returns the functions of the module, or the methods of a Client with that cluster. They need no `this`.
function operationsOn(remote) {
	const calls = () => require('./calls.js');
	const timed = () => require('./schedules.js');
	const own = {
		invoke: (name, payload, options) => calling.invoke(name, payload, options, remote),
		submit: (name, payload, options) => platform.submit(remote, String(name), payload, options),
		submitAll: async (name, payloads, options) => calls().submitAll(remote, String(name), payloads, platform.bulkOptions(options)),
		status: async (id, options) => calls().status(remote, String(id), checkOptions(options, ['app'])),
		wait: async (id, options) => calls().wait(remote, String(id), checkOptions(options, ['app', 'raw', 'signal', 'timeout'])),
		cancel: async (id, options) => calls().cancel(remote, String(id), checkOptions(options, ['app'])),
		schedule: (name, key, cron, payload, options) => timed().schedule(remote, String(name), { key, cron, payload }, options),
		unschedule: (name, key) => timed().unschedule(remote, String(name), key),
		schedules: (name) => timed().schedules(remote, String(name)),
		group: (name, options) => new (calls().Group)(remote, name, checkOptions(options, ['app'])),
		select: (conditions, options) => new (calls().Selection)(remote, conditions, checkOptions(options, ['app'])),
		newFunction: (name) => calls().newFunction(own, String(name)),
		bucket: (name) => new Bucket(remote, name),
		bus: (name) => new Source(remote, 'bus', name),
		queue: (name) => new Source(remote, 'queue', name),
		stream: (name) => new Source(remote, 'stream', name),
		table: (name) => new Store(remote, 'table', name),
		topic: (name) => new Source(remote, 'topic', name),
	};
	return own;
}

class Client {
	constructor(options = {}) {
		const { Remote } = require('./remote.js');
		Object.assign(this, operationsOn(new Remote(checkOptions(options, ['address', 'app', 'ca', 'context', 'token']))));
	}
}

const {
	bucket, bus, cancel, group, invoke, newFunction, queue, schedule, schedules, select, status, stream, submit, submitAll, table, topic, unschedule, wait,
} = operationsOn(undefined);
const fakeCluster = (options) => new (require('./fake.js').FakeCluster)(options);
const task = (name, options, handler) => require('./tasks.js').task(name, options, handler);
const use = (name, hooks) => require('./tasks.js').use(name, hooks);

module.exports = {
	Client, Context, CoveyError, bucket, bus, cancel, current, fakeCluster, group, invoke, log, newFunction, progress, queue, schedule, schedules,
	select, status, stream, submit, submitAll, table, task, testContext, topic, unschedule, use, wait, withContext,
};
