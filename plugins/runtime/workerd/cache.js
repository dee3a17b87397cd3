// Stands in front of the engine's cache, which has no limit. The host trims that once a second, and this bounds what
// arrives meanwhile. A cache may drop any entry, so only a failure to delete reaches the Worker.

// Each entry takes at least a page.
const PAGE = 4096;

let second = 0;
let written = 0;

// Counts bytes towards this second's allowance, and reports whether they fit.
function admit(bytes, allowance) {
	const now = Math.floor(Date.now() / 1000);
	if (now !== second) {
		second = now;
		written = 0;
	}
	if (written + bytes > allowance) return false;
	written += bytes;
	return true;
}

async function put(request, { CACHE, CACHE_ALLOWANCE }) {
	const reader = request.body.getReader();
	let size = 0;
	const body = new ReadableStream({
		async pull(controller) {
			const { done, value } = await reader.read();
			if (done) return controller.close();
			size += value.length;
			if (size > CACHE_ALLOWANCE || !admit(value.length, CACHE_ALLOWANCE)) throw new Error('the Cache API has dropped an entry that is too large, or one of too many');
			controller.enqueue(value);
		},
	});
	const response = admit(PAGE, CACHE_ALLOWANCE) ? await CACHE.fetch(request, { body }).catch(() => null) : null;
	while (!(await reader.read()).done); // otherwise the Worker's put would fail
	return new Response(null, { status: response?.status === 204 ? 204 : 413 });
}

async function match(request, { CACHE }) {
	const response = await CACHE.fetch(request).catch(() => null);
	return response?.headers.has('CF-Cache-Status') ? response : new Response(null, { status: 504, headers: { 'CF-Cache-Status': 'MISS' } });
}

export const cache = {
	fetch(request, env) {
		if (request.method === 'PUT') return put(request, env);
		return request.method === 'GET' ? match(request, env) : env.CACHE.fetch(request);
	},
};
