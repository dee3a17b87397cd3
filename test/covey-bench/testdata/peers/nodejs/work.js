// The task and the workflow of every system in JavaScript. See package driver for their input.
const { setTimeout: sleep } = require('node:timers/promises');

async function work({ ms, log, text }, result) {
	if (log) console.log('handling', text.length, 'bytes');
	if (ms > 0) await sleep(ms);
	return result;
}

exports.task = (input) => work(input, { size: input.text.length });

// step runs a function as one of the system's durable steps.
exports.workflow = async (input, step) => {
	let size = input.text.length;
	for (let i = 1; i <= input.steps; i++) {
		size = await step(`add-${i}`, () => work(input, size + 1));
	}
	return { size };
};
