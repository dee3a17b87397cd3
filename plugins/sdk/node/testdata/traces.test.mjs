// Tests that a submission from outside a function carries OpenTelemetry's active span.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import test from 'node:test';
import { trace } from '@opentelemetry/api';
import { NodeTracerProvider } from '@opentelemetry/sdk-trace-node';
import { task } from 'covey';

test('each submission has the trace of its own request', async (t) => {
	const traces = [];
	const node = createServer((request, response) => {
		traces.push(request.headers.traceparent);
		response.setHeader('X-Covey-Request-Id', '1').end('{"id": "1"}');
	});
	await once(node.listen(0, '127.0.0.1'), 'listening');
	t.after(() => node.close().closeAllConnections());
	Object.assign(process.env, { COVEY_ADDR: `127.0.0.1:${node.address().port}`, COVEY_TOKEN: 'token' });
	new NodeTracerProvider().register();
	const resize = task('resize', () => {});
	const inRequest = (work) => trace.getTracer('web').startActiveSpan('request', async (span) => {
		await work();
		return `00-${span.spanContext().traceId}-${span.spanContext().spanId}-01`;
	});
	// Without traces, the single submissions would share one request.
	const wanted = await Promise.all([
		inRequest(() => resize.submit(1)), inRequest(() => resize.submit(2)), inRequest(() => resize.submitAll([3, 4])), resize.submit(5).then(() => undefined),
	]);
	assert.deepEqual(traces.sort(), wanted.sort());
});
