// Without Covey or workerd, a Worker needs a server around it.
import { serve } from '@hono/node-server'
import app from './index.mjs'

serve({ fetch: app.fetch, hostname: '127.0.0.1', port: Number(process.env.PORT) })
