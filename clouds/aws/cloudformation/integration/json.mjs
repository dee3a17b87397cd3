// Reads and writes JSON without changing any number, and selects parts of it.
import { randomUUID } from 'node:crypto';

import { JSONPath } from 'jsonpath-plus';

// While JSON.parse or JSON.stringify runs, an exact number is a string with this prefix, which no caller knows.
const mark = randomUUID();
const token = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
const marked = new RegExp(`"${mark}([^"]+)"`, 'g');

// ExactNumber is a number that JavaScript would write differently, such as 10.0 or a 64-bit ID.
export class ExactNumber {
	#text;
	constructor(text) {
		this.#text = text;
	}
	toString() {
		return this.#text;
	}
	valueOf() {
		return Number(this.#text);
	}
	toJSON() {
		return mark + this.#text;
	}
}

export function isJSON(text) {
	try {
		JSON.parse(text);
		return true;
	} catch {
		return false;
	}
}

export function parseJSON(text) {
	const value = JSON.parse(text);
	const exact = text.replace(token, (t) => (t[0] === '"' || String(Number(t)) === t ? t : `"${mark}${t}"`));
	if (exact.length === text.length) return value;
	return JSON.parse(exact, (_, part) => (typeof part === 'string' && part.startsWith(mark) ? new ExactNumber(part.slice(mark.length)) : part));
}

export function toJSON(value) {
	return JSON.stringify(value).replace(marked, '$1');
}

export function isMap(value) {
	return typeof value === 'object' && value !== null && !Array.isArray(value) && !(value instanceof ExactNumber);
}

// own returns a map's value, but never one of its prototype.
export function own(map, key) {
	return map && Object.hasOwn(map, key) ? map[key] : undefined;
}

// select applies a JSONPath. One that can match several parts returns a list. Filters would run code, so they fail.
export function select(json, path) {
	if (path === '$') return json;
	if (/\[\s*-\d+\s*\]|\(\)$/.test(path)) throw new Error(`the JSONPath ${path} has a negative index or a function, which are not supported`);
	const found = isMap(json) || Array.isArray(json) ? JSONPath({ path, json, eval: false }) : [];
	return /\*|\.\.|\[[-\d]*[:,]/.test(path) ? found : found[0];
}
