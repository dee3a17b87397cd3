// Sends an integration's request. A request has a method, headers, a query, a body, and the segments for each {NAME}
// in its path. Its rest, if it has one, holds further segments.
// An answer has a status, headers and a body.
import aws4 from 'aws4';
import { XMLParser } from 'fast-xml-parser';

import { Refusal } from './exchange.mjs';

const maxAnswer = 4 << 20; // in Base64, it must fit the 6 MiB of a function's response

// These services take the action in a header. SQS and SNS take it in the query.
const jsonServices = {
	dynamodb: { target: 'DynamoDB_20120810', type: 'application/x-amz-json-1.0' },
	events: { target: 'AWSEvents', type: 'application/x-amz-json-1.1' },
	kinesis: { target: 'Kinesis_20131202', type: 'application/x-amz-json-1.1' },
};

export function sendToServer(integration, request) {
	return transmit(integration, addressOf(process.env.INTEGRATION_URI, request), request);
}

// sendToService calls Covey's version of an AWS service, with this function's permissions.
export async function sendToService(integration, request) {
	const { service, action } = integration;
	const url = addressOf(`${process.env.AWS_ENDPOINT_URL}/${integration.path ?? ''}`, request);
	const json = jsonServices[service];
	if (action && json) {
		request.headers.set('x-amz-target', `${json.target}.${action}`);
		request.headers.set('content-type', json.type);
	} else if (action) {
		url.searchParams.set('Action', action);
	}
	const usesQuery = (service === 'sqs' || service === 'sns') && !request.headers.has('x-amz-target');
	if (usesQuery) moveQueryToForm(url, request);
	if (!hasBody(request)) request.body = undefined;
	request.headers.delete('content-length');
	const signed = aws4.sign({
		service, region: process.env.AWS_REGION, host: url.host, path: url.pathname + url.search,
		method: request.method, headers: Object.fromEntries(request.headers), body: request.body,
	});
	const answer = await transmit(integration, url, { ...request, headers: signed.headers });
	if (usesQuery && request.headers.get('accept') === 'application/json') answer.body = queryAnswerAsJSON(answer.body);
	return answer;
}

// invoke calls a function of the app. type is RequestResponse or Event.
export function invoke({ timeoutMs }, name, event, type) {
	const headers = new Headers({ 'content-type': 'application/json', 'x-amz-invocation-type': type });
	const request = { method: 'POST', headers, query: new URLSearchParams(), body: Buffer.from(JSON.stringify(event)) };
	return sendToService({ service: 'lambda', path: `2015-03-31/functions/${name}/invocations`, timeoutMs }, request);
}

// moveQueryToForm puts all parameters into the body, where SDKs have them.
function moveQueryToForm(url, request) {
	const isForm = request.headers.get('content-type')?.startsWith('application/x-www-form-urlencoded');
	const form = isForm ? new URLSearchParams(request.body.toString().trim()) : new URLSearchParams();
	for (const [name, value] of url.searchParams) form.set(name, value);
	if (url.pathname !== '/') form.set('QueueUrl', url.origin + url.pathname); // the body cannot choose another queue
	url.search = '';
	request.method = 'POST';
	request.headers.set('content-type', 'application/x-www-form-urlencoded');
	request.body = Buffer.from(form.toString());
}

// queryAnswerAsJSON does what SQS and SNS do for a client that accepts JSON.
function queryAnswerAsJSON(xml) {
	const options = { ignoreDeclaration: true, parseTagValue: false, trimValues: false, htmlEntities: true };
	const document = new XMLParser(options).parse(xml.toString());
	const received = document.ReceiveMessageResponse;
	if (received) {
		const listOf = (element) => (element ? [element].flat() : null);
		const messages = listOf(received.ReceiveMessageResult?.Message)?.map(({ Attribute, MessageAttribute, ...message }) => ({
			Attributes: listOf(Attribute), MD5OfMessageAttributes: null, MessageAttributes: listOf(MessageAttribute), ...message,
		}));
		received.ReceiveMessageResult = { messages: messages ?? null };
	}
	return Buffer.from(JSON.stringify(document.ErrorResponse ?? document));
}

// subtypeRequest returns the request for an HTTP API's integration with a service, such as SQS-SendMessage.
export function subtypeRequest(subtype, parameters) {
	const request = { method: 'POST', headers: new Headers(), query: new URLSearchParams(), path: new Map(), body: Buffer.alloc(0) };
	const { Region, ...given } = Object.fromEntries(Object.entries(parameters).filter(([, value]) => value !== ''));
	if (subtype === 'EventBridge-PutEvents') {
		const Resources = given.Resources && parseParameter(given, 'Resources');
		const Time = given.Time && (Number(given.Time) || Date.parse(given.Time) / 1000);
		request.body = Buffer.from(JSON.stringify({ Entries: [{ ...given, Resources, Time }] }));
	} else if (subtype === 'Kinesis-PutRecord') {
		request.body = Buffer.from(JSON.stringify({ ...given, Data: Buffer.from(given.Data ?? '').toString('base64') }));
	} else {
		for (const name of Object.keys(given)) addToQuery(request.query, given, name);
	}
	return request;
}

// addToQuery writes a parameter of SQS in its query protocol, which numbers the items of lists and maps.
function addToQuery(query, given, name) {
	const singular = name.slice(0, -1);
	if (name.endsWith('Attributes')) {
		Object.entries(parseParameter(given, name)).forEach(([key, value], i) => {
			query.set(`${singular}.${i + 1}.Name`, key);
			for (const [field, text] of Object.entries(value ?? {})) query.set(`${singular}.${i + 1}.Value.${field}`, text);
		});
	} else if (name.endsWith('Names')) {
		given[name].match(/[^\s,"[\]]+/g)?.forEach((item, i) => query.set(`${singular}.${i + 1}`, item));
	} else {
		query.set(name, given[name]);
	}
}

function parseParameter(given, name) {
	try {
		return JSON.parse(given[name]) ?? {};
	} catch {
		throw new Refusal(400, `The parameter ${name} is not valid JSON`);
	}
}

// addressOf fills in a URI. No value can leave its place in it.
function addressOf(uri, request) {
	const pathStart = /^[^/]*\/\/[^/?]*/.exec(uri)?.[0].length ?? 0;
	const url = new URL(
		uri.replace(/\{([\w.-]+)\+?\}/g, (_, name, at) => {
			const segments = request.path.get(name) ?? [''];
			if (segments[0] === '' || (at < pathStart && segments.length > 1)) throw new Refusal(400, 'Bad Request');
			return joinSegments(segments);
		}),
	);
	if (url.username || url.password) throw new Error('the URI has a user or a password; map the header Authorization instead');
	if (request.rest) url.pathname = `${url.pathname.replace(/\/$/, '')}/${joinSegments(request.rest)}`;
	for (const name of new Set(request.query.keys())) {
		if (!url.searchParams.has(name)) for (const value of request.query.getAll(name)) url.searchParams.append(name, value);
	}
	url.search = url.search.replaceAll('+', '%20');
	return url;
}

function joinSegments(segments) {
	if (segments.some((segment) => /(^|\/)\.\.?($|\/)/.test(segment))) throw new Refusal(400, 'Bad Request');
	return segments.map(encodeURIComponent).join('/');
}

function hasBody(request) {
	return request.method !== 'GET' && request.method !== 'HEAD';
}

async function transmit(integration, url, request) {
	const response = await fetch(url, {
		method: request.method, headers: request.headers, body: hasBody(request) ? request.body : undefined,
		redirect: 'manual', signal: AbortSignal.timeout(integration.timeoutMs),
	});
	const chunks = [];
	let size = 0;
	for await (const chunk of response.body ?? []) {
		size += chunk.length;
		if (size > maxAnswer) throw new Error(`${url.host} answered with more than ${maxAnswer} bytes`);
		chunks.push(chunk);
	}
	return { status: response.status, headers: new Headers(response.headers), body: Buffer.concat(chunks) };
}
