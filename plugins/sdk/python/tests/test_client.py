"""Tests the client's threads, tasks and connections against a server that stands in for a node."""

import asyncio
import concurrent.futures
import http.server
import json
import queue
import signal
import subprocess
import sys
import threading
import unittest

import covey


class Node(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.answer({})

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        head = json.loads(body.partition(b"\n")[0]) if self.path.endswith("/submissions") else None
        release = threading.Event()
        self.server.requests.put((head, release))
        if self.server.holds:
            release.wait()
        self.answer({"id": self.headers["X-Covey-Request-Id"]})

    def answer(self, value):
        body = json.dumps(value).encode()
        self.send_response(200)
        self.send_header("X-Covey-Request-Id", "1")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class Client(unittest.TestCase):
    def setUp(self):
        self.node = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Node)
        self.node.requests, self.node.holds = queue.Queue(), True
        self.node.handle_error = lambda *_: None  # A client that gives up closes its connection.
        threading.Thread(target=self.node.serve_forever, args=(0.01,), daemon=True).start()
        self.addCleanup(self.node.server_close)
        self.addCleanup(self.node.shutdown)
        self.address = f"127.0.0.1:{self.node.server_port}"
        self.client = covey.Client(self.address, "token")

    def next_request(self):
        head, release = self.node.requests.get(timeout=60)
        self.addCleanup(release.set)
        return head, release

    def test_a_blocking_call_needs_no_thread_and_no_loop(self):
        self.node.holds = False
        script = "import covey, sys, threading; covey.submit('task'); print(threading.active_count(), 'asyncio' in sys.modules)"
        out = subprocess.check_output([sys.executable, "-SBc", script], env={"COVEY_ADDR": self.address, "COVEY_TOKEN": "token"})
        self.assertEqual(out, b"1 False\n")

    def test_another_caller_repeats_the_request_of_a_cancelled_sender(self):
        async def main():
            alone, sender, *others = [asyncio.ensure_future(self.client.asubmit("task", n)) for n in range(4)]
            requests = [await asyncio.to_thread(self.next_request) for _ in range(2)]
            (merged,) = [head for head, _ in requests if head]
            sender.cancel()
            requests.append(await asyncio.to_thread(self.next_request))
            self.assertEqual(requests[2][0], merged)
            for _, release in requests:
                release.set()
            await alone
            self.assertEqual(await asyncio.gather(*others), [call["id"] for call in merged["calls"][1:]])

        asyncio.run(main())

    def test_a_call_that_times_out_behind_its_key_is_not_sent(self):
        with concurrent.futures.ThreadPoolExecutor() as threads:
            first = threads.submit(self.client.submit, "task", key="k", timeout=60)
            _, release = self.next_request()
            try:
                with self.assertRaises(covey.NotStarted):
                    self.client.submit("task", key="k", timeout=0.05)
            finally:
                release.set()
            first.result()
        self.assertTrue(self.node.requests.empty())

    def test_a_signal_handler_does_not_wait_for_the_call_that_it_interrupts(self):
        ids = []
        self.addCleanup(signal.signal, signal.SIGUSR1, signal.signal(signal.SIGUSR1, lambda *_: ids.append(self.client.submit("task", key="k"))))

        def serve():
            _, first = self.next_request()
            signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)
            self.next_request()[1].set()
            first.set()

        threading.Thread(target=serve, daemon=True).start()
        ids.append(self.client.submit("task", key="k", timeout=60))
        self.assertEqual(len(set(ids)), 2)
