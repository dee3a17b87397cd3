package main

// These programs follow the same orders as bench-handler: a call holds memory, computes, waits, and
// returns when it started and ended. The interpreter's own start counts towards START_CPU_US.
const (
	// nodeHandler holds a connection during the call if the event has a port.
	nodeHandler = `import net from 'node:net'
import { once } from 'node:events'
const sleep = ms => new Promise(done => setTimeout(done, ms))
function cpuUS() {
  const { user, system } = process.cpuUsage()
  return user + system
}
function computeUntil(us) {
  while (cpuUS() < us) for (let i = 0; i < 500; i++) Math.random()
}
computeUntil(Number(process.env.START_CPU_US ?? 0))
if (process.env.START_MS > 0) await sleep(Number(process.env.START_MS))

export async function handler(e) {
  const socket = e.port && net.connect(e.port, '127.0.0.1')
  if (socket) await once(socket, 'data')
  const start = Date.now()
  const held = e.holdBytes ? Buffer.alloc(e.holdBytes, 1) : undefined
  if (e.cpuUS) computeUntil(cpuUS() + e.cpuUS)
  const ms = Math.min(e.ms, (e.until ?? Infinity) - start)
  if (ms > 0) await sleep(ms)
  if (socket?.destroyed) throw new Error('the connection closed early')
  if (socket) socket.destroy()
  return { start, end: Date.now(), held: held?.length }
}
`
	nodeServer = `import http from 'node:http'
import { handler } from './index.mjs'
http.createServer((request, response) => {
  let body = ''
  request.on('data', chunk => body += chunk)
  request.on('end', async () => response.end(body && JSON.stringify(await handler(JSON.parse(body)))))
}).listen(process.env.PORT)
`
	// pythonHandler needs a prelude, a keyword and a sleep function.
	pythonHandler = `import os, time
%s
def compute_until(seconds):
    while time.process_time() < seconds:
        sum(range(500))

compute_until(int(os.getenv("START_CPU_US", 0)) / 1e6)
time.sleep(int(os.getenv("START_MS", 0)) / 1000)

%s handler(e, context):
    start = int(time.time() * 1000)
    held = b"x" * e.get("holdBytes", 0)
    if "cpuUS" in e:
        compute_until(time.process_time() + e["cpuUS"] / 1e6)
    %s(max(0, min(e["ms"], e.get("until", float("inf")) - start)) / 1000)
    return {"start": start, "end": int(time.time() * 1000)}
`
	// preforkServer works like gunicorn with --preload and two synchronous workers: each accepts a
	// connection, answers one request and closes it.
	preforkServer = `import http.server, json, os, socket
from main import handler

class Request(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        event = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        body = json.dumps(handler(event, None)).encode()
        self.wfile.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))

listener = socket.create_server(("", int(os.environ["PORT"])), backlog=2048)
os.fork()
while True:
    connection, address = listener.accept()
    with connection:
        try:
            Request(connection, address, None)
        except (ConnectionError, ValueError):
            pass  # the caller gave up
`
)
