// An order in three releases: with a bug, with a step that old histories lack, and fixed. ../python/order.py does the same.
const http = require('node:http');
const { withDurableExecution } = require('@aws/durable-execution-sdk-js');

const release = process.env.RELEASE;

exports.handler = withDurableExecution(async (order, context) => {
	const tell = (step, detail) => new Promise((resolve, reject) => {
		http.request(process.env.WITNESS, { method: 'POST', agent: false }, (response) => response.resume().on('end', resolve))
			.on('error', reject).end(JSON.stringify({ execution: order.name, step, detail }));
	});
	if (release === 'misfit' && order.subtle) { // the SDK does not compare this with the history
		await context.waitForCondition(() => tell('check'), { initialState: 0, waitStrategy: () => ({ shouldContinue: false }) });
	} else if (release === 'misfit') {
		await context.step('check', () => tell('check'));
	}
	const charge = (c) => c.step('charge', () => tell('charge'));
	await (order.nested ? context.runInChildContext('pay', charge) : charge(context));
	if (order.nested && release === 'bug') {
		throw new Error('a bug outside steps');
	}
	if (order.items) {
		await context.map(order.items, (c, item) => c.step(() => tell(item)), { maxConcurrency: 2, nesting: order.nesting });
	}
	for (let i = 0; i < order.steps; i++) {
		await context.step(() => tell(`step ${i}`).then(() => new Promise((resolve) => setTimeout(resolve, 100))));
	}
	if (order.approvers) {
		await context.map(order.approvers, (c, who) => c.waitForCallback((id) => tell(who, id)));
	}
	await context.step('ship', () => tell('ship', release === 'bug' ? order.address.zip : ''), { retryStrategy: () => ({ shouldRetry: false }) });
	return 1;
});
