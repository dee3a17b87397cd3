// node worker.js bullmq REDIS_PORT CONCURRENCY
// node worker.js restate PORT
const { task, workflow } = require('./work.js');

const [system, port, concurrency] = process.argv.slice(2);

if (system === 'bullmq') {
	const { Worker } = require('bullmq');
	new Worker('tasks', (job) => task(job.data), { connection: { host: '127.0.0.1', port: Number(port) }, concurrency: Number(concurrency) });
} else {
	Promise.withResolvers ??= () => { // Restate's SDK needs it, and Node.js has it from version 22.
		let settlers;
		const promise = new Promise((resolve, reject) => (settlers = { resolve, reject }));
		return { promise, ...settlers };
	};
	const { createEndpointHandler, service } = require('@restatedev/restate-sdk');
	const handlers = { run: (context, input) => workflow(input, (name, run) => context.run(name, run)) };
	require('node:http2').createServer(createEndpointHandler({ services: [service({ name: 'task', handlers })] })).listen(Number(port), '127.0.0.1');
}
