// Code generated from wire.CallOptions by make generate. DO NOT EDIT.
'use strict';

exports.maxGroup = 256;
exports.maxKey = 4096;
exports.maxDelayMillis = 31622400000;
exports.maxVersionDelayMillis = 604800000;
exports.maxCalls = 256;
exports.maxBody = 32768;
exports.maxBytes = 262144;
exports.packedType = 'application/vnd.covey.submissions';
exports.priorities = ['high', 'normal', 'low'];
exports.states = ['waiting', 'running', 'succeeded', 'failed', 'cancelled'];
// Each option of a host call has a field in JSON, a header unless it applies only in a function, and a type.
/** @type {Map<string, { field: string, header: string, type: (value: unknown) => unknown }>} */
exports.callOptions = new Map([
	['covey-group', { field: 'group', header: 'X-Covey-Group', type: String }],
	['covey-no-group', { field: 'no_group', header: '', type: Boolean }],
	['covey-priority', { field: 'priority', header: 'X-Covey-Priority', type: String }],
	['covey-key', { field: 'order_key', header: 'X-Covey-Order-Key', type: String }],
	['covey-dedup', { field: 'dedup', header: 'Idempotency-Key', type: String }],
	['covey-replace', { field: 'replace', header: 'X-Covey-Replace', type: Boolean }],
	['covey-unique', { field: 'unique', header: 'X-Covey-Unique', type: String }],
	['covey-after', { field: 'after', header: 'X-Covey-After', type: String }],
	['covey-delay', { field: 'delay_ms', header: 'X-Covey-Delay-Ms', type: Number }],
]);
