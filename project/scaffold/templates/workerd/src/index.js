const visit = 'INSERT INTO visits VALUES (?, 1) ON CONFLICT DO UPDATE SET count = count + 1 RETURNING count';

export default {
	async fetch(request, env) {
		const { pathname } = new URL(request.url);
		const count = await env.DB.prepare(visit).bind(pathname).first('count');
		return new Response(`Visit ${count} to ${pathname}\n`);
	},
};
