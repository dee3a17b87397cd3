// Stands in front of the engine's cache, which has no limit, and evicts the oldest entries that this instance has stored.
// A cache may drop any entry, so only a failure to delete reaches the Worker.

// Each entry takes at least a page.
const PAGE = 4096;
// This header holds the name of caches.open.
const NAMESPACE = 'CF-Cache-Namespace';

// The size of each entry, oldest first. A key is the JSON of a namespace and a URL.
const sizes = new Map();
let total = 0;

function forget(key) {
	total -= sizes.get(key) ?? 0;
	sizes.delete(key);
}

async function evict({ CACHE, CACHE_BYTES }) {
	while (total > CACHE_BYTES) {
		const [key] = sizes.keys();
		forget(key);
		const [namespace, url] = JSON.parse(key);
		await CACHE.fetch(url, { method: 'PURGE', headers: namespace === null ? {} : { [NAMESPACE]: namespace } }).catch(() => null);
	}
}

async function put(request, env) {
	const key = JSON.stringify([request.headers.get(NAMESPACE), request.url]);
	const reader = request.body.getReader();
	let size = PAGE + 2 * key.length;
	const body = new ReadableStream({
		async pull(controller) {
			const { done, value } = await reader.read();
			if (done) return controller.close();
			size += value.length;
			if (size > env.CACHE_BYTES) throw new Error(`the Cache API stores no entry of more than ${env.CACHE_BYTES} bytes`);
			controller.enqueue(value);
		},
	});
	const response = await env.CACHE.fetch(request, { body }).catch(() => null);
	while (!(await reader.read()).done); // otherwise the Worker's put would fail
	if (response?.status !== 204 || size > env.CACHE_BYTES) return new Response(null, { status: 413 });
	forget(key);
	sizes.set(key, size);
	total += size;
	await evict(env);
	return response;
}

export const cache = {
	fetch(request, env) {
		if (request.method === 'PUT') return put(request, env);
		if (request.method !== 'GET') return env.CACHE.fetch(request);
		return env.CACHE.fetch(request).catch(() => new Response(null, { status: 504, headers: { 'CF-Cache-Status': 'MISS' } }));
	},
};
