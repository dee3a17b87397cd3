// Each path is a Durable Object that tells which code runs it. The test edits CODE.
import { DurableObject } from 'cloudflare:workers';

const CODE = 'first';

export class Room extends DurableObject {
	fetch(request) {
		if (request.headers.get('Upgrade')) {
			const [client, server] = Object.values(new WebSocketPair());
			this.ctx.acceptWebSocket(server);
			return new Response(null, { status: 101, webSocket: client });
		}
		const type = request.headers.get('Stream');
		if (type) {
			const start = (stream) => stream.enqueue(new TextEncoder().encode(': it never ends\n\n'));
			return new Response(new ReadableStream({ start, pull: () => scheduler.wait(3600_000) }), { headers: { 'Content-Type': type } });
		}
		return new Response(`${CODE} ${this.env.WORD}`);
	}

	note(...words) {
		const notes = [...new Set([...(this.ctx.storage.kv.get('notes') ?? []), ...words])];
		this.ctx.storage.kv.put('notes', notes);
		return notes.join(', ');
	}
}

// A call fails while its object moves.
async function note(env, ...words) {
	for (; ; await scheduler.wait(200)) {
		const notes = await env.ROOM.getByName('notes').note(...words).catch((error) => console.log(String(error)));
		if (notes !== undefined) return notes;
	}
}

export default {
	async fetch(request, env) {
		const { pathname, search } = new URL(request.url);
		switch (pathname) {
			case '/send':
				await env.JOBS.send(search.slice(1));
				return new Response('sent');
			case '/notes':
				return new Response(await note(env));
		}
		return env.ROOM.getByName(pathname).fetch(request);
	},
	async queue(batch, env) {
		const [message] = batch.messages;
		if (message.body === 'retry' && message.attempts === 1) return message.retry({ delaySeconds: 1 });
		if (message.body === 'retry' && message.attempts === 2) return batch.retryAll({ delaySeconds: 1 });
		await note(env, `${CODE} began ${message.body} ${message.attempts}`);
		const hasMoved = () => env.ROOM.getByName('notes').fetch('http://room/').then(async (answer) => (await answer.text()).startsWith('second'), () => false);
		while (message.body === 'wait' && !(await hasMoved())) await scheduler.wait(500);
		await note(env, `${CODE} ended ${message.body}`);
	},
};
