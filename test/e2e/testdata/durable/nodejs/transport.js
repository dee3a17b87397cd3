// Records a step, and returns its length from a replay. ../python/transport.py does the same.
const { withDurableExecution } = require('@aws/durable-execution-sdk-js');

exports.handler = withDurableExecution(async ({ step, quotes }, context) => {
	const text = await context.step(step, async () => '"'.repeat(quotes));
	await context.wait({ seconds: 1 });
	return text.length;
});
