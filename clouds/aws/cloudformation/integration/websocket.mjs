// Does the routing of a WebSocket API: it chooses the route of each event, checks its model, and invokes its function.
// `covey import` describes the routes in the file that INTEGRATION names.
import { readFileSync } from 'node:fs';

import Ajv from 'ajv-draft-04';

import { Exchange } from './exchange.mjs';
import { isJSON, own } from './json.mjs';
import { invoke } from './send.mjs';

const api = JSON.parse(readFileSync(new URL(process.env.INTEGRATION, import.meta.url), 'utf8'));
const routes = api.routes ?? {};

const ajv = new Ajv({ strict: false, validateFormats: false, addUsedSchema: false });
for (const { models = {} } of Object.values(routes)) {
	for (const [name, schema] of Object.entries(models)) models[name] = ajv.compile(schema);
}

const done = { statusCode: 200 };

export async function handler(event) {
	if (event.requestContext.eventType === 'MESSAGE') return receive(event);
	const route = own(routes, event.requestContext.routeKey);
	if (!route) return done;
	return call(route, event);
}

async function receive(event) {
	const exchange = new Exchange(event);
	// A message cannot pass for the opening or the closing of its connection.
	const selected = exchange.select(api.selection);
	const key = !selected.startsWith('$') && own(routes, selected) ? selected : '$default';
	const route = own(routes, key);
	if (!route) return refusal(403, 'Forbidden', event);
	const fits = own(route.models, exchange.select(route.selection)) ?? route.models?.$default;
	if (fits && !(isJSON(exchange.body) && fits(JSON.parse(exchange.body)))) return refusal(400, 'Bad request body', event);
	const answer = await call(route, { ...event, requestContext: { ...event.requestContext, routeKey: key } });
	return route.twoWay ? answer : done;
}

async function call(route, event) {
	const { routeKey } = event.requestContext;
	if (!route.function) throw new Error(`the route ${routeKey} has no integration`);
	let answer = await invoke(api, route.function, event, 'RequestResponse');
	// When many clients leave at once, their events can wait.
	if (answer.status === 429 && routeKey === '$disconnect') answer = await invoke(api, route.function, event, 'Event');
	if (answer.status >= 300 || answer.headers.has('x-amz-function-error')) {
		throw new Error(`${route.function} failed on the route ${routeKey}: ${answer.body.subarray(0, 500)}`);
	}
	return isJSON(answer.body) ? JSON.parse(answer.body) : done;
}

function refusal(statusCode, message, { requestContext: { connectionId, requestId } }) {
	return { statusCode, body: JSON.stringify({ message, connectionId, requestId }) };
}
