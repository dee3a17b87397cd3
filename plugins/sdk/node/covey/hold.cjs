// Keeps AWS's durable execution SDK from beginning a step once Covey has sent the operation "covey-hold".
// In a trial, it also makes a check that the SDK lacks.
// The runtimes load this for durable functions only. See events/durable/DESIGN.md.
'use strict';

const dayMs = 24 * 60 * 60 * 1000;
// The SDK calls this from each method that makes an operation. Minifiers keep the names of methods.
const wrapper = 'withDurableModeManagement';

// A step that the history lacks seems to wait for a retry. Without a Type, it fits any name.
// Any other operation would skip its checkpoint if it seemed to exist.
const unknown = new Proxy({}, {
	get: (plain, id) => plain[id] ?? (['step', 'waitForCondition'].includes(askingMethod())
		? { Status: 'PENDING', StepDetails: { NextAttemptTimestamp: new Date(Date.now() + dayMs) } } : undefined),
});

// askingMethod returns the method of the SDK that is making an operation, if any. Newer SDKs move a method's body into NAMEInternal.
function askingMethod() {
	const { prepareStackTrace, stackTraceLimit } = Error;
	Error.prepareStackTrace = (_, frames) => frames.map((frame) => frame.getFunctionName());
	Error.stackTraceLimit = 20;
	const names = new Error().stack;
	Object.assign(Error, { prepareStackTrace, stackTraceLimit });
	return names.find((name, i) => name !== wrapper && names[i - 1] === wrapper)?.replace(/Internal$/, '');
}

// refuseCondition keeps waitForCondition from taking an operation of another kind for its own.
function refuseCondition(operation) {
	const { Status, SubType, Name = '' } = operation;
	Object.defineProperty(operation, 'Status', {
		get() {
			if (SubType === 'WaitForCondition' || askingMethod() !== 'waitForCondition') {
				return Status;
			}
			// If the code catches the error, the SDK refuses the next operation, which gets the same ID.
			operation.Type = `${SubType}, not waitForCondition`;
			throw new Error(`the code has a waitForCondition where the history has the ${SubType} "${Name}"`);
		},
	});
}

// The SDK stores an invocation's operations by ID in a plain object. It may be part of a bundle, so
// only an inherited setter can reach that object.
Object.defineProperty(Object.prototype, 'covey-hold', {
	configurable: true,
	set(operation) {
		if (operation?.SubType === 'CoveyHold') {
			Object.setPrototypeOf(this, unknown);
			if (operation.Name === 'trial') {
				Object.values(this).forEach(refuseCondition);
			}
		}
	},
});
