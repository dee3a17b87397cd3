// JSON that loses nothing in silence.
'use strict';

const shared = require('./shared.js');

/**
 * Reports whether each value keeps its type, or is refused. That is false only in a version that was deployed without exact values.
 * @returns {boolean}
 */
const isExact = () => !shared.host || shared.host.exactValues === true;

// JSON turns these into what they hold.
const encodable = new Set(['Object', 'Array', 'String', 'Number', 'Boolean']);

/**
 * Is JSON.stringify, but throws for a value that would become {}, such as a Map or a promise.
 * With exact values, it also throws for NaN, an infinity, an invalid Date, and bytes inside another value.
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
	if (isExact() && maybeChanged.test(text)) {
		JSON.stringify(value, refuseChanged);
	}
	return text;
}

const maybeChanged = /null|\{"0":|\{"type":"Buffer"/;

/**
 * @this {Record<string, unknown>}
 * @param {string} key
 * @param {unknown} value
 * @returns {unknown}
 */
function refuseChanged(key, value) {
	const original = this[key]; // value is the result of toJSON.
	if (ArrayBuffer.isView(original)) {
		throw new TypeError(`${nameOf(key)} is a ${original.constructor.name}, which JSON would turn into an object; convert it to an array or to base64`);
	}
	const isInvalidDate = value === null && original instanceof Date;
	if (isInvalidDate || (typeof value === 'number' && !Number.isFinite(value))) {
		throw new TypeError(`${nameOf(key)} is ${original}, which JSON would turn into null`);
	}
	return value;
}

/** @type {(key: string) => string} */
const nameOf = (key) => (key === '' ? 'the value' : JSON.stringify(key));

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
		throw new TypeError(`${nameOf(key)} is of the type ${type}, which JSON would turn into {}; ${advice}`);
	}
	return value;
}

module.exports = { isExact, strictJSON };
