// Does the work of one integration of API Gateway: it maps the request, sends it to a service, a function or
// a server, and maps the answer. `covey import` describes the integration in the file that INTEGRATION names.
import { readFileSync } from 'node:fs';

import { Exchange, Refusal, notJSON, textOf } from './exchange.mjs';
import { isJSON, own } from './json.mjs';
import { sendToServer, sendToService, subtypeRequest } from './send.mjs';
import { javaRegExp, print } from './velocity.mjs';

const integration = JSON.parse(readFileSync(new URL(process.env.INTEGRATION, import.meta.url), 'utf8'));

// These describe a connection or an encoding, which the next hop does not share.
const hopHeaders = [
	'connection', 'content-encoding', 'content-length', 'expect', 'host', 'keep-alive', 'proxy-authenticate',
	'proxy-authorization', 'proxy-connection', 'te', 'trailer', 'transfer-encoding', 'upgrade',
];

export async function handler(event) {
	try {
		const exchange = new Exchange(event);
		if (integration.subtype) return respond(await sendToService(integration, subtypeRequest(integration.subtype, fill(exchange))));
		if (integration.type === 'http_proxy') return respond(await sendToServer(integration, proxyRequest(exchange)));
		const answer = await send(mapRequest(exchange));
		return respond(integration.websocket ? mapMessage(exchange, answer) : mapAnswer(exchange, answer));
	} catch (error) {
		if (integration.websocket) throw new Error(error.reason ?? error.message); // the node tells the client
		if (error instanceof Refusal) return failure(error.status, error.reason);
		console.error(error.stack, error.cause?.message ?? ''); // its other fields may hold a secret address
		return error.name === 'TimeoutError' ? failure(504, 'Endpoint request timed out') : failure(500, 'Internal server error');
	}
}

function send(request) {
	if (integration.type === 'mock') {
		const status = /statusCode["']?\s*:\s*["']?(\d{3})/.exec(request.body); // API Gateway accepts loose JSON here
		if (!status) throw new Error('the request template of a mock integration must give a statusCode');
		return { status: Number(status[1]), headers: new Headers(), body: Buffer.alloc(0) };
	}
	if (integration.service === 'lambda' && request.body.length > 0 && !isJSON(request.body)) throw notJSON();
	return integration.type === 'aws' ? sendToService(integration, request) : sendToServer(integration, request);
}

// fill returns the parameters of an HTTP API's integration with a service.
function fill(exchange) {
	return Object.fromEntries(Object.entries(integration.parameters ?? {}).map(([name, value]) => [name, exchange.interpolate(value)]));
}

function newRequest(exchange) {
	const method = !integration.method || integration.method === 'ANY' ? (exchange.event.httpMethod ?? 'POST') : integration.method;
	return { method, headers: new Headers(), query: new URLSearchParams(), path: new Map(), body: exchange.body };
}

// setParameter sets a header, a query parameter or one segment of the path.
function setParameter(request, place, name, value) {
	if (value === undefined || value === null) return;
	if (place === 'path') request.path.set(name, [print(value)]);
	else (place === 'header' ? request.headers : request.query).set(name, print(value));
}

// segmentsOf returns a parameter of the route's path. Only a greedy one has several segments.
function segmentsOf(event, name) {
	const value = event.pathParameters?.[name] ?? '';
	return event.resource?.includes(`{${name}+}`) ? value.split('/') : [value];
}

function mapParameters(exchange, request) {
	for (const [target, source] of Object.entries(integration.parameters ?? {})) {
		const [, place, name] = /^integration\.request\.(\w+)\.(.+)$/.exec(target);
		const [, fromPath] = /^method\.request\.path\.(.+)$/.exec(source) ?? [];
		if (place === 'path' && fromPath) request.path.set(name, segmentsOf(exchange.event, fromPath));
		else setParameter(request, place, name, exchange.value(source));
	}
}

function proxyRequest(exchange) {
	const request = newRequest(exchange);
	const { multiValueHeaders, multiValueQueryStringParameters, pathParameters, resource, path } = exchange.event;
	for (const [name, values] of Object.entries(multiValueHeaders ?? {})) {
		for (const value of values) request.headers.append(name, value);
	}
	// The body goes on as it came, so it keeps its encoding.
	for (const name of hopHeaders) if (name !== 'content-encoding') request.headers.delete(name);
	request.headers.delete('accept-encoding');
	for (const [name, values] of Object.entries(multiValueQueryStringParameters ?? {})) {
		for (const value of values) request.query.append(name, value);
	}
	for (const name of Object.keys(pathParameters ?? {})) request.path.set(name, segmentsOf(exchange.event, name));
	// An HTTP API's default route passes on its path. The import may have moved it below a prefix.
	if (exchange.context.resourceId === '$default') request.rest = path.slice(1).split('/').map(decodeURIComponent);
	else if (resource?.endsWith('{path*}')) request.rest = (pathParameters?.path ?? '').split('/');
	mapParameters(exchange, request);
	return request;
}

// mapRequest passes on only what the integration maps.
function mapRequest(exchange) {
	const request = newRequest(exchange);
	const type = exchange.header('content-type') || 'application/json';
	request.headers.set('content-type', type);
	request.headers.set('accept', 'application/json');
	mapParameters(exchange, request);
	if (integration.toText) request.body = Buffer.from(textOf(request.body));
	const templates = integration.templates ?? {};
	const template = (integration.selection ? own(templates, exchange.select(integration.selection)) : templateFor(templates, type)) ?? templates.$default;
	if (template === undefined) {
		const passes = { when_no_match: true, when_no_templates: Object.keys(templates).length === 0 };
		if (!passes[integration.passthrough]) throw new Refusal(415, 'Unsupported Media Type');
	} else if (template) {
		request.body = Buffer.from(exchange.render(template, exchange.body));
	}
	for (const place of ['header', 'querystring', 'path']) {
		for (const [name, value] of Object.entries(exchange.context.requestOverride[place])) setParameter(request, place, name, value);
	}
	return request;
}

function templateFor(templates, type) {
	const wanted = type.split(/[;,]/)[0].trim().toLowerCase();
	return Object.entries(templates).find(([name]) => name.toLowerCase() === wanted)?.[1];
}

function mapAnswer(exchange, answer) {
	const response = selectResponse(answer);
	const headers = new Headers({ 'content-type': 'application/json' });
	const templates = response.templates ?? {};
	const types = [exchange.header('accept') ?? '', 'application/json', ...Object.keys(templates)];
	const type = types.find((name) => templateFor(templates, name) !== undefined);
	let body = response.toText ? Buffer.from(textOf(answer.body)) : answer.body;
	if (type !== undefined) {
		headers.set('content-type', type.split(/[;,]/)[0]);
		if (templateFor(templates, type)) body = Buffer.from(exchange.render(templateFor(templates, type), answer.body));
	}
	for (const [target, source] of Object.entries(response.parameters ?? {})) {
		const value = exchange.value(source, answer);
		if (value !== undefined) headers.set(target.replace('method.response.header.', ''), value);
	}
	const override = exchange.context.responseOverride;
	for (const [name, value] of Object.entries(override.header)) headers.set(name, print(value));
	return { status: Number(override.status || response.status), headers, body };
}

// mapMessage maps an answer in a WebSocket API. It keeps a failure's status, so that $connect then refuses its client.
function mapMessage(exchange, answer) {
	const failed = answer.status >= 400 || answer.headers.has('x-amz-function-error');
	const headers = new Headers();
	if (!integration.responses) {
		if (failed) throw new Error(`the integration failed with status ${answer.status}: ${answer.body.subarray(0, 500)}`);
		return { status: 200, headers, body: Buffer.alloc(0) };
	}
	const { selection, templates = {} } = selectResponse(answer);
	const key = selection?.replace(/\$\{?integration\.response\.statuscode\}?/i, answer.status);
	const template = own(templates, exchange.select(key)) ?? templates.$default;
	const status = failed && answer.status < 400 ? 502 : answer.status;
	return { status, headers, body: template ? Buffer.from(exchange.render(template, answer.body)) : answer.body };
}

// selectResponse matches the patterns against a function's error message, or else against the status.
function selectResponse(answer) {
	let text = String(answer.status);
	if (integration.service === 'lambda') {
		if (answer.status >= 300) throw new Error(`the call failed with status ${answer.status}: ${answer.body}`);
		text = answer.headers.has('x-amz-function-error') ? (JSON.parse(answer.body).errorMessage ?? '') : '';
	}
	const responses = integration.responses ?? [];
	const response = responses.find((r) => r.pattern && javaRegExp(r.pattern, { whole: true }).test(text)) ?? responses.find((r) => !r.pattern);
	if (!response) throw new Error(`no integration response matches ${JSON.stringify(text.slice(0, 200))}`);
	// The default response often turns a failure into status 200, as it does on AWS.
	if (answer.status >= 400 && !response.pattern) console.warn(`status ${answer.status} gets the default response: ${answer.body.subarray(0, 500)}`);
	return response;
}

function respond({ status, headers, body }) {
	const multiValueHeaders = {};
	for (const [name, value] of headers) {
		if (!hopHeaders.includes(name)) multiValueHeaders[name] = [...(Object.hasOwn(multiValueHeaders, name) ? multiValueHeaders[name] : []), value];
	}
	return { statusCode: status, multiValueHeaders, body: body.toString('base64'), isBase64Encoded: true };
}

function failure(status, message) {
	return { statusCode: status, headers: { 'content-type': 'application/json' }, body: JSON.stringify({ message }) };
}
