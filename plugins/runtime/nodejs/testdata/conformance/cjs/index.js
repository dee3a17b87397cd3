// The program that plugins/plugintest drives, as a CommonJS module.
'use strict';

const { createHash } = require('node:crypto');
const covey = require('covey');

switch (process.env.CONFORMANCE_INIT) {
case 'error':
	throw new covey.CoveyError('NoNest', 'no nest');
case 'panic':
	throw new Error('no nest');
case 'exit':
	process.exit(4);
}

let cancelled = 0;
const meetings = new Map();

const operations = {
	echo: ({ data }) => ({ data }),
	context: (event, context) => ({
		request_id: context.requestId, app: context.app, function: context.function, version: context.version,
		attempt: context.attempt, node: context.node, trace: context.trace, content_type: context.contentType,
		attributes: context.attributes,
		remaining_ms: context.deadline ? Math.round(context.getRemainingTimeInMillis()) : 0,
	}),
	error: ({ type, data }) => {
		throw new covey.CoveyError(type, data);
	},
	panic: ({ data }) => {
		throw new Error(data);
	},
	exit: ({ n }) => process.exit(n),
	hang: () => {
		for (;;);
	},
	wait: (event, context) => new Promise((resolve, reject) => {
		context.signal.addEventListener('abort', () => {
			cancelled++;
			reject(context.signal.reason);
		});
	}),
	cancelled: () => ({ n: cancelled }),
	hash: ({ data }) => ({ n: Buffer.byteLength(data), data: createHash('sha256').update(data).digest('hex') }),
	produce: ({ n }) => Buffer.from(JSON.stringify('x'.repeat(n - 2))),
	meet: ({ n }) => new Promise((resolve) => {
		const waiting = meetings.get(n) ?? [];
		meetings.set(n, waiting);
		waiting.push(() => resolve({ n }));
		if (waiting.length === n) {
			waiting.forEach((go) => go());
		}
	}),
	log: ({ data }, context) => {
		context.log.info(data, { field: 1 });
		return {};
	},
	env: ({ data }) => ({ data: process.env[data] }),
	invoke: async ({ type, data }) => {
		const output = await covey.invoke(type, data, { raw: true });
		return { data: output.toString() };
	},
	send: async ({ type, data }) => ({
		data: await covey.queue(type).send(data, { type: 'placed', key: 'nest', delay: 1500, attributes: { colour: 'brown' } }),
	}),
	submit: async ({ type, data }) => ({ data: await covey.submit(type, data, { dedup: 'once' }) }),
	count: async ({ type, data, n }) => {
		const table = covey.table(type);
		for (;;) {
			const item = await table.get(data);
			const total = n + (item?.json() ?? 0);
			try {
				await table.put(data, total, { revision: item?.revision ?? 0 });
				return { n: total };
			} catch (err) {
				if (err.type !== 'Conflict') {
					throw err;
				}
			}
		}
	},
	collect: async ({ type, data }) => {
		const bucket = covey.bucket(type);
		let found = '';
		for await (const { key } of bucket.list(data)) {
			found += (await bucket.get(key)).text();
			await bucket.delete(key);
		}
		return { data: found };
	},
	allocate: ({ n }) => ({ n: Buffer.alloc(n, 1).length }),
};

async function* stream({ n, type, data }) {
	for (let i = 0; i < n; i++) {
		yield `line ${`${i}`.padStart(200, 0)}\n`;
	}
	if (type) {
		throw new covey.CoveyError(type, data);
	}
}

exports.handler = async (event, context) => {
	if (event.op === 'stream' && process.env.CONFORMANCE_STREAM) {
		return stream(event);
	}
	const operation = operations[event.op];
	if (!operation) {
		throw new covey.CoveyError('UnknownOp', `unknown operation ${event.op}`);
	}
	return operation(event, context);
};
