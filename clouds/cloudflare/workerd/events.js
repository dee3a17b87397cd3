// Covey's own Worker. The host posts events here, because only a binding can call a Worker's scheduled and queue handlers.

export { cache } from './cache.js';

const decoders = {
	json: (body) => ({ body: JSON.parse(body) }),
	text: (body) => ({ body }),
	bytes: (body) => ({ body: Uint8Array.fromBase64(body).buffer }),
	v8: (body) => ({ serializedBody: Uint8Array.fromBase64(body) }),
};

export default {
	async fetch(request, env) {
		const target = env[decodeURIComponent(request.headers.get('Covey-Binding'))];
		switch (new URL(request.url).pathname) {
			case '/ready':
				return Response.json(true);
			case '/scheduled': {
				const { cron, time } = await request.json();
				return Response.json(await target.scheduled({ cron, scheduledTime: new Date(time) }));
			}
			case '/queue': {
				const { queue, messages } = await request.json();
				const batch = messages.map(({ id, time, attempts, format, body }) => ({ id, attempts, timestamp: new Date(time), ...decoders[format](body) }));
				return Response.json(await target.queue(queue, batch));
			}
			default:
				return target.fetch(request); // a query of D1
		}
	},
};
