// A cluster's limits, for the calls that no node sees when they are submitted.
'use strict';

const { platformError } = require('./errors.js');
const { maxDelayMillis, maxGroup, maxKey, maxVersionDelayMillis, priorities } = require('./options_gen.js');

/** @typedef {Record<string, any>} Fields */

const day = 24 * 3600 * 1000;
const maxBody = 6 << 20; // the default of --max-body, and the limit of an outbox

/**
 * Refuses what wire.CallOptions.Validate does. The conformance suite compares the two.
 * @param {Fields} call
 */
function checkCall({ target, group = 'none', priority, key = '', dedup = '', replace, delay }) {
	demand(Buffer.byteLength(group) <= maxGroup, `a group's name can have at most ${maxGroup} bytes`);
	demand(!/^\.\.?$|^ | $|\p{Cc}/u.test(group), `a group cannot have the name ${JSON.stringify(group)}`);
	demand(priorities.includes(priority), `the priority must be high, normal or low, not ${priority}`);
	demand(Math.max(Buffer.byteLength(key), Buffer.byteLength(dedup)) <= maxKey, `key and dedup can have at most ${maxKey} bytes`);
	demand(!replace || dedup !== '', 'replace needs dedup, which says what to replace');
	const most = /:\d+$/.test(target) ? maxVersionDelayMillis : maxDelayMillis;
	demand(delay <= most, `the delay can be at most ${most / day} days`);
}

/** @type {(condition: boolean, message: string) => void} */
function demand(condition, message) {
	if (!condition) {
		throw platformError('InvalidRequest', message);
	}
}

/** @type {(what: string, size: number, most: number) => void} */
function limit(what, size, most) {
	if (size > most) {
		throw platformError('TooLarge', `${what} has ${size} bytes; the limit is ${most}`);
	}
}

module.exports = { checkCall, demand, limit, maxBody };
