const express = require('express')

const app = express()
app.get('/hello', (req, res) => res.json({ ok: true }))
app.get('/wait', (req, res) => setTimeout(() => res.json({ ok: true }), 100))
app.get('/compute', (req, res) => {
  const items = Array.from({ length: 10000 }, (_, id) => ({ id, name: `item ${id}` }))
  res.json({ ok: JSON.parse(JSON.stringify(items)).length === items.length })
})
app.listen(process.env.PORT, '127.0.0.1')
