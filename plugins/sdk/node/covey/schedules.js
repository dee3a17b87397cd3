// The schedules that a program makes. index.d.ts documents them.
'use strict';

const { asJSON, askJSON, nothing } = require('./calls.js');
const { checkCall, demand } = require('./checks.js');
const { CoveyError } = require('./errors.js');
const { checkOptions, decodeReply } = require('./invoke.js');
const { maxBody } = require('./options_gen.js');
const { checkAttributes } = require('./packed.js');
const { ask, contentOf } = require('./platform.js');

/**
 * @typedef {import('./calls.js').Via} Via
 * @typedef {Record<string, any>} Fields
 * @typedef {{ body: Buffer, contentType: string }} Content
 */

const maxText = 256; // wire.MaxScheduleText

/**
 * Like wire.ScheduleSpec.Validate, this leaves the expression's syntax to the cluster.
 * @type {(via: Via, name: string, given: { key: unknown, cron: unknown, payload: unknown }, options?: Fields) => Promise<void>}
 */
async function schedule(via, name, { key, cron, payload }, options = {}) {
	checkOptions(options, ['attributes', 'contentType', 'group', 'key', 'priority', 'unique', 'zone']);
	const { body, contentType } = contentOf(payload, { contentType: options.contentType });
	demand(body.length <= maxBody, `the payload has ${body.length} bytes, and that of a schedule may have ${maxBody}`);
	const { key: orderKey, group, priority, unique } = asTexts(options, ['key', 'group', 'priority', 'unique']);
	checkCall({ target: name, key: orderKey, group, priority: priority || 'normal', unique, delay: 0 });
	const attributes = asTexts(options.attributes ?? {});
	checkAttributes(attributes);
	await ask(via, 'schedule', name, asJSON({
		key: textOf('key', key), cron: textOf('cron expression', cron), zone: options.zone ? textOf('time zone', options.zone) : '',
		content_type: contentType, body: Buffer.from(body).toString('base64'), attributes, group, priority, order_key: orderKey, unique,
	}));
}

/** @type {(via: Via, name: string, key: unknown) => Promise<boolean>} */
async function unschedule(via, name, key) {
	try {
		await ask(via, 'unschedule', name, nothing, [['covey-key', textOf('key', key)]]);
		return true;
	} catch (err) {
		if (err instanceof CoveyError && err.type === 'NotFound') {
			return false;
		}
		throw err;
	}
}

/**
 * @param {Via} via
 * @param {string} name
 * @param {(payload: unknown) => unknown} restore Gives a decoded payload the types of a task's input.
 * @returns {AsyncGenerator<Fields>}
 */
async function* schedules(via, name, restore = (payload) => payload) {
	let after;
	do {
		const page = await askJSON(via, 'list-schedules', name, nothing, [['covey-after', after]]);
		for (const item of page.items) {
			const { key, cron, zone = '', next, last, problem = '', group = '', priority, order_key: orderKey = '', unique = '', attributes = {} } = item;
			const payload = await restore(payloadOf({ body: Buffer.from(item.body ?? '', 'base64'), contentType: item.content_type || 'application/json' }));
			yield {
				key, cron, zone, payload, next: next && new Date(next), last: last && new Date(last), problem,
				group, priority: priority || 'normal', orderKey, unique, attributes,
			};
		}
		after = page.next;
	} while (after);
}

/**
 * A payload that cannot be decoded stays bytes, so that it hides neither its schedule nor the later ones.
 * @type {(content: Content) => unknown}
 */
function payloadOf(content) {
	if (content.body.length === 0 && content.contentType === 'application/json') {
		return undefined;
	}
	try {
		return decodeReply(content);
	} catch {
		return content.body;
	}
}

/**
 * Returns some of an object's values as strings, without those that are undefined or null.
 * @type {(values: Fields, names?: string[]) => Record<string, string>}
 */
function asTexts(values, names = Object.keys(values)) {
	return Object.fromEntries(names.filter((name) => values[name] !== undefined && values[name] !== null).map((name) => [name, String(values[name])]));
}

/** @type {(what: string, value: unknown) => string} */
function textOf(what, value) {
	const text = String(value ?? '');
	const fits = text !== '' && Buffer.byteLength(text) <= maxText && !/\p{Cs}/u.test(text);
	demand(fits, `a schedule's ${what} must be 1 to ${maxText} bytes of UTF-8, not ${JSON.stringify(text.slice(0, 80))}`);
	return text;
}

module.exports = { schedule, schedules, unschedule };
