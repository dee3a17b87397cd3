"""Tests what Sentry and OpenTelemetry learn of tasks."""

import asyncio
import concurrent.futures
import http.server
import json
import threading
import unittest

import covey
import covey.testing
import sentry_sdk
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

events, spans, provider = [], InMemorySpanExporter(), TracerProvider()
provider.add_span_processor(SimpleSpanProcessor(spans))
trace.set_tracer_provider(provider)
tracer = trace.get_tracer("web")
sentry_sdk.init("http://key@127.0.0.1:1/1", before_send=lambda event, _: events.append(event), send_client_reports=False)


@covey.task
def bill(user: str = "", wait: int = 0):
    if user:
        sentry_sdk.set_tag("user", user)
    raise covey.Error("Busy", retry_after=wait) if wait else KeyError("invoice")


@covey.task
async def notify():
    await bill.asubmit()
    raise ValueError("address")


class Node(http.server.BaseHTTPRequestHandler):
    """Notes the traceparent with which each payload arrives."""

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.server.seen.append((self.headers["traceparent"], body))
        answer = json.dumps({"id": self.headers["X-Covey-Request-Id"]}).encode()
        self.send_response(200)
        self.send_header("X-Covey-Request-Id", "1")
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)

    def log_message(self, *_):
        pass


class Telemetry(unittest.TestCase):
    def setUp(self):
        events.clear()
        spans.clear()

    def test_sentry_gets_each_fault_in_a_scope_of_its_own(self):
        with covey.testing.Cluster() as cluster:
            bill.submit("ann")
            bill.submit(wait=60)
            covey.submit("bill", {"user": 7})
            notify.submit()
            cluster.run()
        seen = [(event["exception"]["values"][-1]["type"], event["tags"]["covey.task"], event["tags"].get("user")) for event in events]
        self.assertEqual(seen, [("KeyError", "bill", "ann"), ("Error", "bill", None), ("ValueError", "notify", None), ("KeyError", "bill", None)])

    def test_sentry_gets_a_timeout_but_no_cancellation(self):
        @covey.task
        def stopped():
            covey.current()._cancel()  # as the runtime does
            raise covey.Interrupted

        for seconds_left, reported in (3600, 0), (None, 0), (0, 1):
            with covey.testing.call(covey.Context(timeout=seconds_left)) as context, self.assertRaises(covey.Interrupted):
                stopped._run(context)
            self.assertEqual(len(events), reported)

    def test_the_spans_of_tasks_continue_the_requests_trace(self):
        with covey.testing.Cluster() as cluster:
            with tracer.start_as_current_span("request"):
                notify.submit_all([notify.bind()])
            cluster.run()
        request, first, second = spans.get_finished_spans()
        parents = [(span.name, span.parent.span_id) for span in (first, second)]
        self.assertEqual(parents, [("notify", request.context.span_id), ("bill", first.context.span_id)])
        self.assertEqual((second.context.trace_id, second.status.is_ok), (request.context.trace_id, False))
        self.assertEqual(cluster.calls[0].attributes, {})

    def test_concurrent_submissions_keep_their_own_traces(self):
        node = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Node)
        node.seen, node.request_queue_size = [], 64
        threading.Thread(target=node.serve_forever, args=(0.01,), daemon=True).start()
        self.addCleanup(node.server_close)
        self.addCleanup(node.shutdown)
        remote = bill.options(client=covey.Client(f"127.0.0.1:{node.server_port}", "token"))

        def request(n):
            with tracer.start_as_current_span("request") as span:
                user = f"{span.get_span_context().trace_id:032x}"
                remote.submit_all([remote.bind(user)]) if n % 4 == 0 else asyncio.run(remote.asubmit(user)) if n == 1 else remote.submit(user)

        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            list(pool.map(request, range(40)))
        self.assertEqual(len(node.seen), 40)
        for header, body in node.seen:
            self.assertIn(header.split("-")[1].encode(), body)
