// How calls and their receipts look in a request with many calls, and in its answer.
'use strict';

const { platformError } = require('./errors.js');
const { callOptions } = require('./options_gen.js');

/**
 * @typedef {Record<string, any>} Fields
 * @typedef {{ id: string, duplicate: boolean }} Receipt
 */

/**
 * Returns the receipts in the answer to a request with many calls. That of a refused call has an empty id.
 * @type {(answer: Fields) => Receipt[]}
 */
function receiptsOf({ ids, duplicates = [] }) {
	const receipts = /** @type {string[]} */ (ids).map((id) => ({ id, duplicate: false }));
	for (const { original } of duplicates) { // The original may be an earlier call of this request.
		const at = ids.findLastIndex((/** @type {string} */ id, /** @type {number} */ i) => id === original && !receipts[i].duplicate);
		receipts[at].duplicate = true;
	}
	return receipts;
}

/**
 * Refuses the attributes of a call that the API, which treats them as headers, would change or refuse.
 * @param {Record<string, string>} attributes
 */
function checkAttributes(attributes) {
	for (const [name, value] of Object.entries(attributes)) {
		if (!/^[a-z0-9_.-]+$/.test(name) || /\p{Cc}/u.test(value)) {
			throw platformError('InvalidRequest', `the attribute "${name}" needs a name in lower case, and a value without control characters`);
		}
	}
}

/**
 * Describes a call for the first line of a packed request, given the options of its own request.
 * @type {(body: Uint8Array, contentType: string, options: Fields) => Fields}
 */
function submission(body, contentType, options) {
	/** @type {Fields} */
	const fields = { id: undefined, size: body.length, content_type: contentType };
	for (const name in options) {
		const option = callOptions.get(name);
		if (option) {
			fields[option.field] = option.type(options[name]);
		}
	}
	return fields;
}

/**
 * Returns a request with many calls: a line of JSON, and then their payloads.
 * @type {(head: Fields, payloads: Uint8Array[]) => Buffer}
 */
const pack = (head, payloads) => Buffer.concat([Buffer.from(`${JSON.stringify(head)}\n`), ...payloads]);

module.exports = { checkAttributes, pack, receiptsOf, submission };
