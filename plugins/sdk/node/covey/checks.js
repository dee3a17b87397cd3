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
function checkCall({ target, group = '', after = '', priority, key = '', dedup = '', unique = '', replace, delay }) {
	for (const name of [group, after]) {
		demand(Buffer.byteLength(name) <= maxGroup, `a group's name can have at most ${maxGroup} bytes`);
		demand(!/^\.\.?$|^ | $|\p{Cc}/u.test(name), `a group cannot have the name ${JSON.stringify(name)}`);
	}
	demand(priorities.includes(priority), `the priority must be high, normal or low, not ${priority}`);
	demand([key, dedup, unique].every((text) => Buffer.byteLength(text) <= maxKey), `key, dedup and unique can have at most ${maxKey} bytes`);
	demand(!replace || unique === '', 'a call cannot have both replace and unique');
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
