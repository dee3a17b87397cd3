// A task's input on its way as JSON. It arrives as it was sent, or its submission is refused.
'use strict';

const { isDeepStrictEqual } = process.getBuiltinModule?.('node:util') ?? require('node:util');
const { CoveyError } = require('./errors.js');
const { decode } = require('./invoke.js');

/**
 * @typedef {{ message: string, expected?: unknown, path?: (PropertyKey | { key: PropertyKey })[] }} Issue
 * @typedef {{ value?: unknown, issues?: Issue[] }} Verdict
 * @typedef {{ '~standard': { validate: (value: unknown) => Verdict | Promise<Verdict> } }} Schema See https://standardschema.dev.
 * @typedef {{ path: PropertyKey[], value: unknown }} Change
 */

/**
 * The values that travel as strings. The schema libraries name the type that they have expected in an issue.
 * @type {{ expected: RegExp, text: RegExp, revive: (text: string) => unknown }[]}
 */
const revivers = [
	{ expected: /\bdate\b/i, text: /^[+-]?\d{4,6}-\d\d-\d\dT[\d:.]+(?:Z|[+-]\d\d:\d\d)$/, revive: (text) => new Date(text) },
	{ expected: /\bbigint\b/i, text: /^-?\d+$/, revive: BigInt },
];
const maxIssues = 5; // that an error names

/**
 * Resolves to the payload for an input. It checks the input by going the whole way to the handler once.
 * @type {(task: string, schema: Schema | undefined, input: unknown) => Promise<Buffer>}
 */
async function encodeInput(task, schema, input) {
	let payload;
	let arrived;
	try {
		payload = Buffer.from(stringify(input));
		arrived = parse(payload, 'application/json');
	} catch (err) {
		throw invalid(task, /** @type {Error} */ (err).message);
	}
	let change = changeOf(input, arrived, []);
	const meant = schema && accepted(task, await schema['~standard'].validate(input));
	if (change && schema) {
		const { verdict, revived } = await validateJSON(schema, arrived);
		// The outputs alone would not do, because a schema may fill in a default that differs each time.
		change = changeOf(input, revived, []);
		if (change && !verdict.issues) {
			change = changeOf(meant, verdict.value, []);
		}
	}
	if (change) {
		const remedy = schema ? 'which the schema does not restore from JSON; convert it' : 'which JSON would change; convert it, or give the task a schema';
		throw invalid(task, `${nameOf(change.path)} is ${describe(change.value)}, ${remedy}`);
	}
	return payload;
}

/**
 * Returns the input of a call, or a promise of it if there is a schema.
 * @type {(task: string, schema: Schema | undefined, context: import('./index.js').Context) => unknown}
 */
function decodeInput(task, schema, context) {
	let input;
	try {
		input = parse(context.payload, context.contentType);
	} catch (err) {
		throw invalid(task, /** @type {Error} */ (err).message);
	}
	if (input === null && context.attributes.scheduled) { // A default value of the handler's parameter then applies.
		input = undefined;
	}
	return schema ? validateJSON(schema, input).then(({ verdict }) => accepted(task, verdict)) : input;
}

/**
 * Resolves to parsed JSON with the dates and BigInts that the schema restores, whether or not it fits otherwise.
 * @type {(schema: Schema | undefined, parsed: unknown) => Promise<unknown>}
 */
const restoreInput = async (schema, parsed) => (schema ? (await validateJSON(schema, parsed)).revived : parsed);

/** @type {(input: unknown) => string} */
const stringify = (input) => JSON.stringify(input, (_, value) => (typeof value === 'bigint' ? String(value) : value)) ?? '';

/** @type {(payload: Buffer, contentType: string) => unknown} */
const parse = (payload, contentType) => (payload.length === 0 && !contentType.startsWith('text/') ? undefined : decode(payload, contentType));

/**
 * Validates parsed JSON. Where the schema wants a Date or a BigInt and finds its string, this converts that in place.
 * @type {(schema: Schema, parsed: unknown) => Promise<{ verdict: Verdict, revived: unknown }>}
 */
async function validateJSON(schema, parsed) {
	const root = { input: parsed };
	for (;;) { // A schema may stop at its first issue. Each round converts at least one string, so this ends.
		const verdict = await schema['~standard'].validate(root.input);
		const converted = Array.from(verdict.issues ?? [], (issue) => revive(root, issue));
		if (!converted.includes(true)) {
			return { verdict, revived: root.input };
		}
	}
}

/** @type {(root: { input: unknown }, issue: Issue) => boolean} */
function revive(root, issue) {
	const path = ['input', ...pathOf(issue)];
	const key = path[path.length - 1];
	const parent = path.slice(0, -1).reduce((/** @type {any} */ value, step) => value?.[step], root);
	const found = typeof parent === 'object' ? parent?.[key] : undefined;
	if (typeof found !== 'string') {
		return false;
	}
	const reviver = revivers.find(({ expected, text }) => expected.test(String(issue.expected ?? issue.message)) && text.test(found));
	if (reviver) {
		parent[key] = reviver.revive(found);
	}
	return reviver !== undefined;
}

/** @type {(task: string, verdict: Verdict) => unknown} */
function accepted(task, { value, issues }) {
	if (issues) {
		throw invalid(task, issues.slice(0, maxIssues).map((issue) => `${nameOf(pathOf(issue))}: ${issue.message}`).join('; '));
	}
	return value;
}

/**
 * Returns the first part of sent that arrived lacks. A property that is undefined equals one that is missing.
 * @type {(sent: any, arrived: any, path: PropertyKey[]) => Change | undefined}
 */
function changeOf(sent, arrived, path) {
	if (sent === arrived) {
		return undefined;
	}
	const kind = containerOf(sent);
	if (kind === undefined || kind !== containerOf(arrived)) {
		return isSame(sent, arrived) ? undefined : { path, value: sent };
	}
	for (const key of kind === 'array' ? sent.keys() : Object.keys(sent)) {
		const change = sent[key] === arrived[key] ? undefined : changeOf(sent[key], arrived[key], [...path, key]);
		if (change) {
			return change;
		}
	}
	return undefined;
}

/**
 * Tells arrays and plain objects from other values, also if they come from another realm, as under Jest.
 * @type {(value: unknown) => 'array' | 'object' | undefined}
 */
function containerOf(value) {
	if (typeof value !== 'object' || value === null) {
		return undefined;
	}
	if (Array.isArray(value)) {
		return 'array';
	}
	const prototype = Object.getPrototypeOf(value);
	return prototype === null || Object.getPrototypeOf(prototype) === null ? 'object' : undefined;
}

/**
 * The text matters for a class with private fields, such as URL.
 * @type {(sent: unknown, arrived: unknown) => boolean}
 */
const isSame = (sent, arrived) => isDeepStrictEqual(sent, arrived) && stringify(sent) === stringify(arrived);

/** @type {(issue: Issue) => PropertyKey[]} */
const pathOf = ({ path = [] }) => Array.from(path, (step) => (typeof step === 'object' ? step.key : step));

/** @type {(path: PropertyKey[]) => string} */
const nameOf = (path) => `input${path.map((key) => (typeof key === 'number' ? `[${key}]` : `.${String(key)}`)).join('')}`;

/** @type {(value: any) => string} */
const describe = (value) => (value === undefined || typeof value === 'number' ? String(value) : `of the type ${value?.constructor?.name ?? typeof value}`);

/** @type {(task: string, reason: string) => Error} */
const invalid = (task, reason) => new CoveyError('InvalidInput', `task ${task}: ${reason}`, { final: true });

module.exports = { decodeInput, encodeInput, restoreInput };
