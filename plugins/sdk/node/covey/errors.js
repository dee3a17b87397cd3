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

/** @type {(type: string, message: string) => CoveyError} */
const platformError = (type, message) => new CoveyError(type, message, { platform: true });

/**
 * Converts a function's error from the API's JSON.
 * @type {(error: Record<string, any>, flags: { final?: boolean, unhandled?: boolean }) => CoveyError}
 */
function functionError(error, flags) {
	return new CoveyError(error.errorType, error.errorMessage, { ...flags, remoteStack: error.stackTrace?.join('\n') });
}

/**
 * Keeps a caller from taking the body of an error status for a result.
 * @type {(code: number, body: Buffer) => CoveyError}
 */
function statusError(code, body) {
	return new CoveyError(`HTTP${code}`, body.subarray(0, 8 << 10).toString());
}

module.exports = { CoveyError, functionError, platformError, statusError };
