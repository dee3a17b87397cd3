// Keeps AWS's durable execution SDK from beginning a step once Covey has sent the operation "covey-hold".
// The runtimes load this for durable functions only. See docs/adr/0073-repairing-executions.md.
'use strict';

const dayMs = 24 * 60 * 60 * 1000;
// The SDK calls this from each method that makes an operation. Minifiers keep the names of methods.
const wrapper = 'withDurableModeManagement';

// A step that the history lacks seems to wait for a retry. Without a Type, it fits any name.
const unknown = new Proxy({}, {
	get: (plain, id) => plain[id] ?? (askedByStep()
		? { Status: 'PENDING', StepDetails: { NextAttemptTimestamp: new Date(Date.now() + dayMs) } } : undefined),
});

// askedByStep reports whether the SDK is making a step. Any other operation would skip its checkpoint
// if it seemed to exist.
function askedByStep() {
	const { prepareStackTrace, stackTraceLimit } = Error;
	Error.prepareStackTrace = (_, frames) => frames.map((frame) => frame.getFunctionName());
	Error.stackTraceLimit = 20;
	const names = new Error().stack;
	Object.assign(Error, { prepareStackTrace, stackTraceLimit });
	const method = names.find((name, i) => name !== wrapper && names[i - 1] === wrapper);
	return ['step', 'stepInternal', 'waitForCondition'].includes(method);
}

// The SDK stores an invocation's operations by ID in a plain object. It may be part of a bundle, so
// only an inherited setter can reach that object.
Object.defineProperty(Object.prototype, 'covey-hold', {
	configurable: true,
	set(operation) {
		if (operation?.SubType === 'CoveyHold') {
			Object.setPrototypeOf(this, unknown);
		}
	},
});
