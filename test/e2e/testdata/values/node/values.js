// The Node.js part of TestIntegrationValuesArriveAsSent. As a program, it is the client outside a function.
'use strict';

const covey = require('covey');

const makers = {
	text: (text) => text,
	bytes: (text) => Buffer.from(text, 'hex'),
	json: JSON.parse,
	integer: BigInt,
	set: () => ({ roles: new Set(['admin']) }),
	map: () => new Map([[1, 'a']]),
	nan: () => [NaN],
	nested: () => [Buffer.from('a')],
};

function describe(value) {
	if (Buffer.isBuffer(value)) {
		return `bytes ${value.toString('hex')}`;
	}
	return typeof value === 'string' ? `text ${value}` : `json ${JSON.stringify(value)}`;
}

const ways = {
	invoke: (target, value) => covey.invoke(target, value),
	submit: async (target, value) => covey.wait(await covey.submit(target, value)),
	bulk: async (target, value) => covey.wait((await covey.submitAll(target, [value, value]))[1]),
	async item(target, value, kind) {
		await covey.table('notes').put(target, value);
		const item = await covey.table('notes').get(target);
		return { text: () => item.text(), bytes: () => item.value, json: () => item.json() }[kind]();
	},
};

// Each of these must fail.
const mistakes = {
	'rounded result': () => covey.invoke('python-echo', '9007199254740993', { contentType: 'application/json' }),
	async 'rounded item'() {
		await covey.table('notes').put('large', '9007199254740993');
		return (await covey.table('notes').get('large')).json();
	},
	'half of a pair': () => covey.submit('python-echo', '\ud83d'),
	'option of invoke': () => covey.invoke('python-echo', 1, { timeOut: 1 }),
	'option of submit': () => covey.submit('python-echo', 1, { delayMs: 1 }),
	'option of each': () => covey.submitAll('python-echo', [1], { each: () => ({ dedupe: 'a' }) }),
	'option of put': () => covey.bucket('files').put('a', 1, { ttl: 1 }),
	'option of wait': () => covey.group('a').wait({ timeoutMs: 1 }),
};

async function send({ way, target, kind, text }) {
	if (way === 'mistake') {
		return describe(await mistakes[target]());
	}
	if (way === 'get') {
		return await covey[kind](target).get('absent') === undefined ? 'nothing' : 'something';
	}
	const result = await ways[way](target, makers[kind](text), kind);
	return target.endsWith('-describe') ? result[0] : describe(result);
}

async function client(steps) {
	const outcomes = [];
	for (const step of steps) {
		outcomes.push(await send(step).catch((err) => `error ${err.type ?? 'in the client'}: ${err.message}`));
	}
	return outcomes;
}

module.exports = { client, describeEvent: (event) => [describe(event)], echo: (event) => event };

if (require.main === module) {
	client(JSON.parse(require('node:fs').readFileSync(0, 'utf8'))).then((outcomes) => console.log(JSON.stringify(outcomes)));
}
