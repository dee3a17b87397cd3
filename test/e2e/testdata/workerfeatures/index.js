import { EmailMessage } from 'cloudflare:email';
import { DurableObject } from 'cloudflare:workers';

function fail(where) {
	throw new Error(`in ${where}`);
}

export class Room extends DurableObject {
	enter() {
		fail('an object');
	}
}

const pages = {
	mail: (_, env) => env.MAIL.send(new EmailMessage('a@example.com', 'b@example.com', 'Hello')).catch((error) => error.message),
	version: (_, env) => env.VERSION,
	// The window may end between two calls, but not twice.
	async limit(_, env) {
		const admitted = async () => (await env.LIMIT.limit({ key: 'ann' })).success;
		return [await admitted(), (await admitted()) && (await admitted())];
	},
	store: (size) => caches.default.put(`http://cache/${size}`, new Response(new Uint8Array(size), { headers: { 'Cache-Control': 'max-age=3600' } })),
	match: async (size) => (await (await caches.default.match(`http://cache/${size}`))?.bytes())?.length,
	async evict(size) {
		await pages.store(size);
		await pages.store(size + 1);
		return [await pages.match(size), await pages.match(size + 1)];
	},
	throw: () => fail('a request'),
	later: (_, env, ctx) => ctx.waitUntil(scheduler.wait(1).then(() => fail('waitUntil'))),
	object: (_, env) => env.ROOM.getByName('hall').enter(),
	caught: (_, env) => env.DB.exec('SELECT * FROM missing').catch(() => env.JOBS.send('job')),
};

export default {
	async fetch(request, env, ctx) {
		const { pathname, search } = new URL(request.url);
		return Response.json((await pages[pathname.slice(1)](Number(search.slice(1)), env, ctx)) ?? null);
	},
	queue: () => fail('a consumer'),
};
