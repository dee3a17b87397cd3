export default {
  async fetch(request, env) {
    await env.DB.prepare('INSERT INTO notes (text) VALUES (?)').bind('x'.repeat(100)).run()
    return Response.json({ ok: true })
  },
}
