// Adapts a Cloudflare Workers module, `export default { fetch }`, to a handler.
'use strict';

const { setImmediate } = require('node:timers/promises');

const headerPrefix = 'http-header-';
// A complete body of up to maxBuffered bytes is sent with its length instead of streamed.
const maxBuffered = 64 << 10;

// handlerFor returns a handler that calls the module's fetch. Its `background` property
// holds the pending promises of waitUntil.
function handlerFor(module) {
	globalThis.crypto ??= require('node:crypto').webcrypto; // for Node 18
	globalThis.self ??= globalThis;
	const env = { ...process.env };
	const background = new Set();
	const waitUntil = (promise) => {
		const settled = Promise.resolve(promise).catch((err) => console.error(err)).then(() => background.delete(settled));
		background.add(settled);
	};
	const handler = async (_, context) => {
		refuseEvent(module, context.attributes);
		const request = requestOf(context);
		const response = await module.fetch(request, env, { waitUntil, passThroughOnException() {}, props: {} });
		if (!(response instanceof Response)) {
			throw new TypeError(`fetch must return a Response, not ${typeof response}`);
		}
		return respond(response, context);
	};
	return Object.assign(handler, { raw: true, workersModule: true, background });
}

// refuseEvent fails an event for which the module has a handler of its own. Otherwise fetch would acknowledge it.
function refuseEvent(module, attributes) {
	const isEvent = attributes['covey-trigger'] && !attributes['http-method'];
	const name = attributes.scheduled ? 'scheduled' : 'queue';
	if (isEvent && Object.hasOwn(module, name)) {
		throw new TypeError(`the module's ${name} handler does not run on Node.js; add Wrangler's file, so that it runs on workerd`);
	}
}

// requestOf rebuilds the HTTP request. A call that did not come from a route is POST /.
function requestOf({ attributes, contentType, payload, signal }) {
	const headers = new Headers(contentType ? { 'content-type': contentType } : {});
	for (const [name, value] of Object.entries(attributes)) {
		// Workers trust Cloudflare's headers, so a client must not choose them.
		if (name.startsWith(headerPrefix) && !name.startsWith(headerPrefix + 'cf-')) {
			headers.set(name.slice(headerPrefix.length), Buffer.from(value).toString('latin1'));
		}
	}
	const { 'http-method': method = 'POST', 'http-path': path = '/', 'http-query': query } = attributes;
	const host = attributes['http-host'] || 'localhost';
	const scheme = headers.get('x-forwarded-proto') === 'https' ? 'https' : 'http';
	const body = method === 'GET' || method === 'HEAD' || payload.length === 0 ? null : payload;
	headers.set('host', host);
	headers.set('cf-connecting-ip', attributes['http-remote'] ?? '127.0.0.1');
	if (body !== null) {
		headers.set('content-length', body.length);
	}
	const request = new Request(`${scheme}://${host}${path}${query ? `?${query}` : ''}`, { method, headers, body, signal, redirect: 'manual' });
	return Object.assign(request, { cf: {} });
}

// respond sets the status and headers, and returns the body as bytes or a stream.
async function respond(response, context) {
	const reader = response.body?.getReader();
	context.stopSignal.addEventListener('abort', () => reader?.cancel().catch(() => {}));
	const first = (await reader?.read())?.value ?? Buffer.alloc(0);
	context.setStatus(response.status);
	for (const [name, value] of response.headers) {
		if (name === 'content-type') {
			context.setContentType(value);
		} else if (name !== 'content-encoding' || (first[0] === 0x1f && first[1] === 0x8b)) {
			// fetch decodes a body but keeps the header, so it stays only on real gzip data.
			context.setAttribute(name, value);
		}
	}
	const next = reader?.read() ?? { done: true };
	if ((await Promise.race([next, setImmediate()]))?.done && first.length <= maxBuffered) {
		return first;
	}
	return (async function* () {
		yield first;
		for (let chunk = await next; !chunk.done; chunk = await reader.read()) {
			yield chunk.value;
		}
		context.stopSignal.throwIfAborted(); // a cancelled body must not look complete
	})();
}

module.exports = { handlerFor, respond };
