// A case for each group of durable operations. ../python/app.py has the same cases and results.
const { randomUUID } = require('node:crypto');
const http = require('node:http');
const { withDurableExecution } = require('@aws/durable-execution-sdk-js');

const [second, hour] = [{ seconds: 1 }, { hours: 1 }];
const failure = (operation) => operation.catch((err) => `failed: ${err.message}`);

exports.handler = withDurableExecution(async (event, context) => {
	const tell = (step, note) => new Promise((resolve, reject) => {
		http.request(process.env.WITNESS, { method: 'POST', agent: false }, (response) => response.resume().on('end', resolve))
			.on('error', reject).end(JSON.stringify({ execution: event.name, step, ...note }));
	});
	// Runs a step that returns value, and reports it as durabletest.Note describes.
	async function witnessed(c, name, value, detail = process.env.AWS_ENDPOINT_URL) {
		const [run, stored] = await c.step(name, async () => {
			const run = randomUUID();
			await tell(name, { run, detail });
			return [run, value];
		});
		// This is awaited at the end, so that no branch looks idle to the SDK meanwhile.
		acknowledgments.push(tell(name, { run, acknowledged: true }).catch(() => {}));
		return stored;
	}
	const acknowledgments = [];
	const cases = {
		step: (c) => witnessed(c, 'middle', 'héllo'),
		async retry(c) {
			const attempts = (n) => c.step(async (step) => {
				if (step.attempt < 2) throw new Error('declined');
				return step.attempt;
			}, { retryStrategy: (_, made) => ({ shouldRetry: made < n, delay: second }) });
			return [await attempts(2), await failure(attempts(1))];
		},
		async wait(c) {
			await c.wait(second);
			return cases.step(c);
		},
		child: (c) => c.runInChildContext(async (outer) => [await outer.runInChildContext(cases.wait)]),
		async callback(c) {
			const [result, id] = await c.createCallback({ timeout: hour, heartbeatTimeout: hour });
			await witnessed(c, 'submit', null, id);
			return failure(result);
		},
		rejected: (c) => cases.callback(c),
		async timeouts(c) {
			const [late] = await c.createCallback({ timeout: second });
			const [silent] = await c.createCallback({ timeout: hour, heartbeatTimeout: second });
			const timedOut = (result) => result.catch((err) => err.name === 'CallbackTimeoutError');
			return [await timedOut(late), await timedOut(silent)];
		},
		submitter: (c) => c.waitForCallback((detail) => tell('submit', { detail })),
		invoke: async (c) => [await c.invoke('echo', 7), await c.invoke('nodejs:$LATEST', { case: 'step', name: `${event.name}-callee` })],
		condition: (c) => c.waitForCondition(async (n) => 2 * n, { initialState: 5, waitStrategy: (n) => ({ shouldContinue: n < 20, delay: second }) }),
		parallel: async (c) => (await c.parallel([cases.wait, cases.condition, (branch) => witnessed(branch, 'third', 3)])).getResults(),
		map: async (c) => (await c.map([1, 2, 3], (item, n) => witnessed(item, `item-${n}`, n * n), { maxConcurrency: 2 })).getResults(),
		// The steps need more than one page, and the context's result is too large for a checkpoint.
		async large(c) {
			const whole = await c.runInChildContext(async (child) => {
				let parts = '';
				for (let n = 0; n < 4; n++) parts += await witnessed(child, `part-${n}`, event.text);
				return parts;
			});
			return [whole.length, whole === event.text.repeat(4)];
		},
	};
	await witnessed(context, 'first');
	const result = await cases[event.case](context);
	await context.wait(second); // The result therefore comes from a replay.
	await witnessed(context, 'last');
	await Promise.all(acknowledgments);
	return result;
});

// Does what test/fixtures/durable does for an order with only Until.
exports.sleeper = withDurableExecution(async ({ Until }, context) => {
	await context.wait({ seconds: Math.floor(Math.max(Until - Date.now(), 0) / 1000) + 1 });
	if (Date.now() < Until) throw new Error('the wait ended early');
	return 1;
});
