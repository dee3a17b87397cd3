// The twin of package driver.
//
//   node driver.js covey
//   node driver.js bullmq REDIS_PORT
const assert = require('node:assert');
const readline = require('node:readline');
const { setTimeout: sleep } = require('node:timers/promises');

const clients = {
	covey() {
		const covey = require('covey');
		const submit = (input, group) => covey.submit('task', input, { group });
		return { submit, call: async (input, group) => covey.wait(await submit(input, group)), submitAll: (inputs, group) => covey.submitAll('task', inputs, { group }) };
	},

	bullmq(port) {
		const { Queue, QueueEvents } = require('bullmq');
		const options = { connection: { host: '127.0.0.1', port: Number(port) } };
		const queue = new Queue('tasks', options);
		let events; // A listener would slow the rows that wait for no result.
		return {
			submit: (input) => queue.add('task', input),
			submitAll: (inputs) => queue.addBulk(inputs.map((data) => ({ name: 'task', data }))),
			async call(input) {
				if (!events) {
					// By default it would begin at its first read, and could miss the end of the first job.
					events = new QueueEvents('tasks', { ...options, lastEventId: `${Date.now() - 1}-0` });
					await events.waitUntilReady();
				}
				return (await queue.add('task', input)).waitUntilFinished(events, 30_000);
			},
			async endCalls() {
				await events.close();
				events = undefined;
			},
			finished: () => queue.getCompletedCount(),
		};
	},
};

async function send(client, { kind, batch, groups, input }, number) {
	const group = groups > 0 ? `customer-${number % groups}` : undefined;
	if (kind === 'call') {
		assert.equal((await client.call(input, group)).size, input.text.length);
	} else if (batch > 1) {
		await client.submitAll(Array(batch).fill(input), group);
	} else {
		await client.submit(input, group);
	}
}

async function follow(client, order) {
	const took = [];
	let taken = 0;
	await Promise.all(Array.from({ length: order.callers }, async () => {
		for (let number = taken++; number < order.requests; number = taken++) {
			if (order.pauseMS > 0) await sleep(order.pauseMS);
			const began = performance.now();
			await send(client, order, number);
			took.push(performance.now() - began);
		}
	}));
	if (order.kind === 'call') await client.endCalls?.();
	return took;
}

async function serve(client) {
	let calls = 0;
	console.log('[]');
	for await (const line of readline.createInterface({ input: process.stdin })) {
		const order = JSON.parse(line);
		calls += order.requests * order.batch;
		while (order.kind === 'await' && await client.finished() < calls) await sleep(20);
		console.log(JSON.stringify(await follow(client, order)));
	}
	process.exit();
}

serve(clients[process.argv[2]](process.argv[3]));
