// With COVEY_EAGER=1, this process runs its own tasks. All other operations go where they would without it.
'use strict';

const { FakeCluster } = require('./fake.js');
const shared = require('./shared.js');

/** @typedef {{ ask: FakeCluster['ask'] }} Backend */

const cluster = new FakeCluster();
cluster.close(); // It still works, but does not take the place of every cluster.

/** @type {(id: string | undefined) => boolean} */
const isOwnCall = (id) => cluster.calls.some((call) => call.id === id) || cluster.invoked.some((call) => call.id === id);

/** @type {(context: { requestId: string } | undefined, op: string, target: string) => boolean} */
function isOwn(context, op, target) {
	switch (op) {
	case 'invoke':
	case 'submit':
	case 'submit-all':
	case 'schedule':
	case 'unschedule':
	case 'list-schedules':
		return shared.tasks?.has(target) ?? false;
	case 'status':
	case 'result':
	case 'cancel':
		return isOwnCall(target);
	case 'progress':
		return isOwnCall(context?.requestId);
	}
	return op === 'group' && cluster.calls.some((call) => call.group === target);
}

/**
 * Returns a backend that serves this process's tasks and their calls. It asks other for the backend of any other operation.
 * @type {(other: (context: unknown) => Backend) => Backend}
 */
function before(other) {
	return {
		ask(context, op, target, body, extras) {
			if (isOwn(context, op, target)) {
				return cluster.ask(context, op, target, body, extras);
			}
			const outer = isOwnCall(context?.requestId) ? undefined : context; // No node knows such a call.
			return other(outer).ask(outer, op, target, body, extras);
		},
	};
}

module.exports = { before };
