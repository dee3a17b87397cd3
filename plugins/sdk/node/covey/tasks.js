// Tasks and their middleware. index.d.ts documents them.
'use strict';

const { decodeInput, encodeInput, restoreInput } = require('./inputs.js');
const { checkOptions } = require('./invoke.js');
const { priorities } = require('./options_gen.js');
const platform = require('./platform.js');
const shared = require('./shared.js');
const { isMonitored, monitor } = require('./telemetry.js');

/**
 * @typedef {import('./index.js').Context} Context
 * @typedef {import('./inputs.js').Schema} Schema
 * @typedef {Record<string, any>} Fields
 * @typedef {(input: unknown, context: Context) => unknown} Handler
 * @typedef {(subject: any, next: () => Promise<unknown>) => unknown} Hook
 * @typedef {{ submit?: Hook, run?: Hook }} Middleware
 *
 * @typedef {object} Declaration What the runtime and the fake know of a task. Another copy of the SDK may have made it.
 * @property {Fields & { name: string }} settings As in a TASKS frame.
 * @property {(context: Context) => unknown} run
 */

/** @type {Map<string, Declaration>} */
const declared = shared.tasks ??= new Map();
/** @type {Map<string, Middleware>} */
const middleware = shared.middleware ??= new Map();
shared.eager ??= () => require('./eager.js');

/** @type {Record<string, [expected: string, accepts: (value: any) => boolean]>} */
const kinds = {
	duration: ['a whole number of milliseconds above 0', (value) => Number.isSafeInteger(value) && value > 0],
	count: ['a whole number above 0', (value) => Number.isInteger(value) && value > 0 && value < 2 ** 32],
	rate: ['a number of calls per second above 0', (value) => Number.isFinite(value) && value > 0],
	priority: [`one of ${priorities.join(', ')}`, (value) => priorities.includes(value)],
	flag: ['true or false', (value) => typeof value === 'boolean'],
	text: ['a string', (value) => typeof value === 'string'],
};

// Each option's field in plugins/frame/task.go, and its kind.
const settings = new Map([
	['attempts', ['attempts', 'count']], ['groupMaxConcurrency', ['group_max_concurrency', 'count']], ['groupRate', ['group_rate', 'rate']],
	['job', ['job', 'flag']], ['maxAge', ['max_age_ms', 'duration']], ['maxBackoff', ['max_backoff_ms', 'duration']],
	['maxConcurrency', ['max_concurrency', 'count']], ['minBackoff', ['min_backoff_ms', 'duration']], ['priority', ['priority', 'priority']],
	['rate', ['rate', 'rate']], ['schedule', ['schedule', 'text']], ['timeout', ['timeout_ms', 'duration']], ['zone', ['zone', 'text']],
]);

/** @type {(name: string, options: Fields | Handler, handler?: Handler) => Fields} */
function task(name, options, handler) {
	if (typeof options === 'function') {
		return task(name, {}, /** @type {Handler} */ (options));
	}
	if (typeof name !== 'string' || typeof handler !== 'function') {
		throw new TypeError('a task needs a name and a handler, as in task("resize", async (image) => {})');
	}
	const { schema, ...rest } = checkOptions(options, [...settings.keys(), 'schema']) ?? {};
	if (schema !== undefined && typeof schema?.['~standard']?.validate !== 'function') {
		throw new TypeError(`task ${name}: the schema must be a Standard Schema, as those of zod 3.24 and valibot 1 are`);
	}
	/** @type {Declaration} */
	const declaration = { settings: settingsOf(name, rest), run: (context) => run(name, schema, handler, context) };
	// A web server may load a module twice, or again after an edit. So only a runtime that serves the tasks refuses a name that is taken.
	shared.host?.declare?.(declaration);
	declared.set(name, declaration);
	return callerOf(name, schema);
}

/** @type {(name: string, hooks: Middleware) => void} */
function use(name, hooks) {
	if (typeof name !== 'string' || typeof hooks !== 'object') {
		throw new TypeError('middleware needs a name and its hooks, as in use("timing", { run: (call, next) => next() })');
	}
	middleware.set(name, checkOptions(hooks, ['run', 'submit']));
}

/** @type {(name: string, options: Fields) => Declaration['settings']} */
function settingsOf(name, options) {
	/** @type {Declaration['settings']} */
	const fields = { name };
	for (const [option, [field, kind]] of settings) {
		const value = options[option];
		const [expected, accepts] = kinds[kind];
		if (value !== undefined && !accepts(value)) {
			throw new TypeError(`task ${name}: ${option} must be ${expected}, not ${typeof value === 'string' ? JSON.stringify(value) : value}`);
		}
		fields[field] = value;
	}
	return fields;
}

/** @type {(name: string, schema: Schema | undefined) => Fields} */
function callerOf(name, schema) {
	const calls = () => require('./calls.js');
	const timed = () => require('./schedules.js');
	let lastKeyed = Promise.resolve();
	/**
	 * Passes a submission through the middleware, and then gives store its payloads and its final options.
	 * @type {(inputs: unknown[], options: Fields | undefined, store: (payloads: Buffer[], options: Fields, inputs: unknown[]) => Promise<unknown>) => Promise<unknown>}
	 */
	const send = (inputs, options, store) => {
		const submission = { task: name, inputs, options: { ...options, attributes: { ...options?.attributes } } };
		return around('submit', submission, async () => {
			const encoded = Promise.all(submission.inputs.map((input) => encodeInput(name, schema, input)));
			if (options?.key || options?.dedup || options?.unique) { // Some inputs take longer to check, and a later call must not overtake them.
				lastKeyed = Promise.allSettled([lastKeyed, encoded]).then(() => {});
				await lastKeyed;
			}
			return store(await encoded, { ...submission.options, contentType: 'application/json' }, submission.inputs);
		});
	};
	return {
		name,
		/** @type {(input: unknown, options?: Fields) => Promise<unknown>} */
		submit: (input, options) => send([input], options, ([payload], final) => platform.submit(undefined, name, payload, final)),
		/** @type {(inputs: Iterable<unknown>, options?: Fields) => Promise<unknown>} */
		submitAll: async (inputs, options) => send([...calls().checkList(inputs)], options, (payloads, { each, ...common }, final) => {
			const inputOf = new Map(payloads.map((payload, i) => [payload, final[i]]));
			const own = each && ((/** @type {any} */ payload) => each(inputOf.get(payload)));
			return calls().submitAll(undefined, name, payloads, platform.bulkOptions({ ...common, each: own }));
		}),
		/** @type {(id: string, options?: Fields) => Promise<unknown>} */
		wait: async (id, options) => calls().wait(undefined, String(id), checkOptions(options, ['signal', 'timeout'])),
		/** @type {(key: string, cron: string, input: unknown, options?: Fields) => Promise<void>} */
		async schedule(key, cron, input, options) {
			const payload = await encodeInput(name, schema, input);
			return timed().schedule(undefined, name, { key, cron, payload }, { ...options, contentType: 'application/json' });
		},
		/** @type {(key: string) => Promise<boolean>} */
		unschedule: (key) => timed().unschedule(undefined, name, key),
		schedules: () => timed().schedules(undefined, name, (payload) => restoreInput(schema, payload)),
	};
}

/** @type {(name: string, schema: Schema | undefined, handler: Handler, context: Context) => unknown} */
function run(name, schema, handler, context) {
	if (schema === undefined && middleware.size === 0 && !isMonitored()) { // Without promises of ours, a task costs what a function does.
		return handler(decodeInput(name, schema, context), context);
	}
	return monitor(name, context, async () => {
		const call = { task: name, input: await decodeInput(name, schema, context), context };
		return around('run', call, async () => handler(call.input, context));
	});
}

/**
 * Runs work inside the hooks of one kind. The middleware that was added first is the outermost.
 * @type {(kind: keyof Middleware, subject: object, work: () => Promise<unknown>) => Promise<unknown>}
 */
function around(kind, subject, work) {
	const hooks = Array.from(middleware.values()).flatMap((one) => one[kind] ?? []);
	/** @type {(at: number) => Promise<unknown>} */
	const enter = async (at) => (at < hooks.length ? hooks[at](subject, () => enter(at + 1)) : work());
	return enter(0);
}

module.exports = { task, use };
