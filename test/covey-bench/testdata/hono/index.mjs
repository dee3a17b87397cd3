import { Hono } from 'hono'

const app = new Hono()
app.get('/hello', (c) => c.json({ ok: true }))
app.get('/wait', async (c) => {
  await new Promise((done) => setTimeout(done, 100))
  return c.json({ ok: true })
})
app.get('/compute', (c) => {
  const items = Array.from({ length: 10000 }, (_, id) => ({ id, name: `item ${id}` }))
  return c.json({ ok: JSON.parse(JSON.stringify(items)).length === items.length })
})
export default app
