// JSON that loses nothing in silence.
'use strict';

// JSON turns these into what they hold.
const encodable = new Set(['Object', 'Array', 'String', 'Number', 'Boolean']);

/**
 * Is JSON.stringify, but throws for a value that would become {}, such as a Map or a promise.
 * @param {unknown} value
 * @returns {string}
 */
function strictJSON(value) {
	if (typeof value === 'function' || typeof value === 'symbol') {
		throw new TypeError(`JSON cannot hold a ${typeof value}`);
	}
	const text = JSON.stringify(value) ?? 'null';
	// A replacer is several times slower, so it looks only at the rare text in which something may have been emptied.
	if (text.includes('{}')) {
		JSON.stringify(value, refuseEmptied);
	}
	return text;
}

/**
 * @param {string} key
 * @param {unknown} value
 * @returns {unknown}
 */
function refuseEmptied(key, value) {
	if (typeof value !== 'object' || value === null) {
		return value;
	}
	const type = Object.prototype.toString.call(value).slice('[object '.length, -1);
	if (!encodable.has(type) && Object.keys(value).length === 0 && /** @type {{ length?: number }} */ (value).length !== 0) {
		const advice = type === 'Promise' ? 'await it' : 'convert it to an array or a plain object';
		throw new TypeError(`${key === '' ? 'the value' : JSON.stringify(key)} is of the type ${type}, which JSON would turn into {}; ${advice}`);
	}
	return value;
}

module.exports = { strictJSON };
