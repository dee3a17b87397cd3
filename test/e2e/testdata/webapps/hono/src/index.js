import { Hono } from 'hono';
import { bearerAuth } from 'hono/bearer-auth';
import { setCookie } from 'hono/cookie';
import { streamSSE } from 'hono/streaming';

const app = new Hono();
app.use('/notes/*', (c, next) => bearerAuth({ token: c.env.TOKEN })(c, next));
app.post('/notes/:id', async (c) => {
	setCookie(c, 'a', '1');
	setCookie(c, 'b', '2');
	return c.json({ id: c.req.param('id'), url: c.req.url, ...(await c.req.json()) }, 201);
});
app.get('/events', (c) => streamSSE(c, async (stream) => {
	await stream.writeSSE({ data: 'one' });
	await stream.sleep(10);
	await stream.writeSSE({ data: 'two' });
}));

export default app;
