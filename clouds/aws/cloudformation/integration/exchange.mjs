// Evaluates API Gateway's mapping templates and expressions for one request.
import { isUtf8 } from 'node:buffer';

import { isJSON, own, parseJSON, select, toJSON } from './json.mjs';
import { render } from './velocity.mjs';

// Refusal is an error that the caller may see.
export class Refusal extends Error {
	constructor(status, message) {
		super(message);
		this.status = status;
		this.reason = message; // velocityjs appends a part of the template to the message
	}
}

export class Exchange {
	constructor(event) {
		this.event = event;
		this.body = Buffer.from(event.body ?? '', event.isBase64Encoded ? 'base64' : 'utf8');
		this.context = {
			...event.requestContext,
			requestOverride: { header: {}, querystring: {}, path: {} },
			responseOverride: { header: {} },
		};
	}

	header(name) {
		return Object.entries(this.event.headers ?? {}).find(([key]) => key.toLowerCase() === name.toLowerCase())?.[1];
	}

	// parameter returns a part of the request, or undefined.
	parameter(place, name) {
		if (place === 'header') return this.header(name);
		return own(place === 'path' ? this.event.pathParameters : this.event.queryStringParameters, name);
	}

	// value evaluates an expression such as method.request.header.Origin, to a string or undefined.
	value(expression, answer) {
		if (expression.startsWith("'")) return expression.slice(1, -1);
		if (expression === 'true' || expression === 'false') return expression;
		if (expression.startsWith('context.')) return asText(expression.split('.').slice(1).reduce(own, this.context));
		const [, side, place, name] = /^(?:method\.|route\.|integration\.)?(request|response)\.(\w+)(.*)$/.exec(expression) ?? [];
		const body = side === 'response' ? answer.body : this.body;
		if (place === 'body') return name ? asText(select(parseBody(body), '$' + name)) : textOf(body);
		if (side === 'response' && place === 'header') return answer.headers.get(name.slice(1)) ?? undefined;
		if (place === 'path' && !name) return this.event.path;
		if (['header', 'path', 'querystring'].includes(place)) return this.parameter(place, name.slice(1));
		throw new Error(`cannot evaluate ${expression}`);
	}

	// interpolate fills in an HTTP API's expressions. Within JSON it fills each string, so that no value can end one.
	interpolate(text) {
		const expression = /\$\{((?:request|context)\.[^}]+)\}|\$((?:request|context)(?:\.[\w-]+|\[\d+\])+)/g;
		const fill = (part) => part.replace(expression, (_, braced, bare) => this.value(braced ?? bare) ?? '');
		if (!/^\s*[{[]/.test(text) || !isJSON(text)) return fill(text);
		return JSON.stringify(JSON.parse(text, (_, part) => (typeof part === 'string' ? fill(part) : part)));
	}

	// select evaluates a selection expression of a WebSocket API. A body that is not JSON selects nothing.
	select(expression = '') {
		try {
			return this.interpolate(expression).replaceAll('\\$', '$');
		} catch (error) {
			if (error instanceof Refusal) return '';
			throw error;
		}
	}

	// render runs a mapping template on a body.
	render(template, body) {
		let document;
		const at = (path) => select((document ??= parseBody(body)), path);
		const { headers, pathParameters, queryStringParameters } = this.event;
		const request = { path: { ...pathParameters }, querystring: { ...queryStringParameters }, header: { ...headers } };
		const input = {
			body: textOf(body),
			path: (path) => at(path) ?? '',
			json: (path) => {
				const value = at(path);
				return toJSON(value === undefined ? '' : value);
			},
			params: (name) => {
				if (name === undefined) return request;
				return this.parameter('path', name) ?? this.parameter('querystring', name) ?? this.header(name) ?? '';
			},
		};
		return render(template, { input, context: this.context, method: { request }, stageVariables: {} });
	}
}

// textOf returns a body as text. A binary one becomes Base64.
export function textOf(body) {
	return body.toString(isUtf8(body) ? 'utf8' : 'base64');
}

function asText(value) {
	if (value === undefined || value === null) return undefined;
	return typeof value === 'string' ? value : toJSON(value);
}

// parseBody reads JSON. As on AWS, an empty body is an empty object, and any other text stands for itself.
function parseBody(body) {
	const text = textOf(body).trim() || '{}';
	if (isJSON(text)) return parseJSON(text);
	if (/^[{[]/.test(text)) throw notJSON();
	return text;
}

export function notJSON() {
	return new Refusal(400, 'Could not parse request body into json');
}
