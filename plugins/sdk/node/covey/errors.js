// Errors whose type is preserved across processes.
'use strict';

const brand = Symbol.for('covey.error');

class CoveyError extends Error {
	constructor(type, message, options = {}) {
		super(message, options.cause === undefined ? undefined : { cause: options.cause });
		this.type = String(type);
		this.final = options.final === true;
		this.retryAfterMs = options.retryAfterMs ?? 0;
		this.platform = options.platform === true;
		this.unhandled = options.unhandled === true;
		this.notStarted = options.notStarted === true;
		this.remoteStack = options.remoteStack ?? '';
	}

	get name() {
		return this.type;
	}

	get [brand]() {
		return true;
	}

	// Make instanceof work across multiple copies of the SDK.
	static [Symbol.hasInstance](value) {
		return typeof value === 'object' && value !== null && value[brand] === true;
	}
}

module.exports = { CoveyError };
