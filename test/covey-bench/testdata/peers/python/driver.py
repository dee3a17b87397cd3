"""The twin of package driver, for single submissions: python driver.py covey|celery"""

import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor


class Covey:
    def __init__(self):
        import covey

        self.client = covey.Client()

    def submit(self, event, group):
        self.client.submit("task", event, group=group)


class Celery:
    def __init__(self):
        import on_celery

        self.task = on_celery.task
        self.results = on_celery.app.backend.client

    def submit(self, event, group):
        self.task.delay(event)

    def finished(self):
        return self.results.dbsize()


def follow(client, threads, order):
    numbers = iter(range(order["requests"]))
    took = []

    def caller(_):
        for number in numbers:
            began = time.perf_counter()
            client.submit(order["input"], f"customer-{number % order['groups']}" if order["groups"] else None)
            took.append(1000 * (time.perf_counter() - began))

    list(threads.map(caller, range(order["callers"])))
    return took


def serve(client):
    threads = ThreadPoolExecutor(64)  # they outlive an order, and so do their connections
    calls = 0
    print("[]", flush=True)
    for line in sys.stdin:
        order = json.loads(line)
        calls += order["requests"]
        while order["kind"] == "await" and client.finished() < calls:
            time.sleep(0.02)
        print(json.dumps(follow(client, threads, order)), flush=True)


serve({"covey": Covey, "celery": Celery}[sys.argv[1]]())
