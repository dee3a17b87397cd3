"""Tests declaring and submitting tasks, their middleware, and running them in a test."""

import asyncio
import contextlib
import contextvars
import os
import subprocess
import sys
import threading
import unittest
from datetime import timedelta
from unittest import mock

import covey
import covey.testing
from covey import _middleware


@covey.task(attempts=5)
def add(a: int, b: int = 1) -> int:
    """Add two numbers."""
    return a + b


@covey.task(name="add-later")
async def add_later(a: int) -> int:
    return (await covey.await_(await add.asubmit(a))).json()


@covey.task
def fail():
    raise KeyError("nest")


class Declaration(unittest.TestCase):
    def test_a_task_is_still_its_function(self):
        self.assertEqual((add(1, b=2), add.name, add.__doc__, add_later.name), (3, "add", "Add two numbers.", "add-later"))

    def test_settings_take_the_units_of_the_protocol(self):
        task = covey.task(timeout=timedelta(minutes=1), min_backoff=0.5, rate=0.5, priority="low", job=True, zone=None)(lambda: None)
        want = {"name": "<lambda>", "timeout_ms": 60000, "min_backoff_ms": 500, "rate": 0.5, "priority": "low", "job": True}
        self.assertEqual(task._declaration, want)

    def test_mistakes_are_refused(self):
        for settings in {"attempts": 0}, {"attempts": 1.5}, {"timeout": "5m"}, {"priority": 1}, {"priority": "top"}, {"retries": 3}:
            with self.subTest(settings), self.assertRaisesRegex((TypeError, ValueError), next(iter(settings))):
                covey.task(**settings)
        with self.assertRaisesRegex(TypeError, "name='resize'"):
            covey.task("resize")
        with self.assertRaisesRegex(TypeError, "generator"):
            covey.task(lambda: (yield))
        with self.assertRaisesRegex(TypeError, "countdown"):
            add.options(countdown=3)

    def test_a_declaration_starts_no_thread_and_loads_no_loop(self):
        code = "import covey, sys, threading; covey.task(print).bind; assert 'asyncio' not in sys.modules and threading.active_count() == 1"
        subprocess.run([sys.executable, "-S", "-B", "-c", code], check=True)


class Submitting(unittest.TestCase):
    def test_options_belong_to_a_copy(self):
        with covey.testing.Cluster() as cluster:
            call = add.options(group="acme").options(delay=60, attributes={"user": 7}).submit(1)
            add.submit(2)
            self.assertIsInstance(call, covey.CallID)
            seen = [(c.target, c.group, c.delay, c.attributes, c.status) for c in cluster.calls]
            self.assertEqual(seen, [("add", "acme", 60, {"user": "7"}, "waiting"), ("add", None, 0, {}, "waiting")])
            self.assertEqual(covey.wait(call).json(), 2)

    def test_many_calls(self):
        with covey.testing.Cluster() as cluster:
            calls = add.options(group="acme").submit_all((add.bind(n, b=n) for n in range(300)), each=lambda call: {"key": call["a"]})
            calls += asyncio.run(add.asubmit_all([add.bind(0)]))
            self.assertEqual([covey.wait(call).json() for call in calls], [*range(0, 600, 2), 1])
            self.assertEqual((cluster.calls[299].key, cluster.calls[299].group), ("299", "acme"))
            with self.assertRaisesRegex(TypeError, "add.bind"):
                add.submit_all([1, 2])
            with self.assertRaisesRegex(TypeError, "must be int"):
                add.submit_all([add.bind(1), add.bind("2")])
            self.assertEqual(len(cluster.calls), 301)

    def test_two_tests_may_declare_one_name(self):
        first, second = (covey.task(name="twin")(function) for function in (lambda: 1, lambda: 2))
        with covey.testing.Cluster(eager=True):
            self.assertEqual([covey.wait(task.submit()).json() for task in (first, second)], [1, 2])


class Middleware(unittest.TestCase):
    def setUp(self):
        for middleware in _middleware._of_calls, _middleware._of_submissions:
            self.addCleanup(middleware.clear)

    def test_it_carries_state_from_the_caller_to_plain_and_async_tasks(self):
        tenant, seen = contextvars.ContextVar("tenant"), []

        @covey.around_submit
        def stamp(submission):
            submission.attributes["tenant"] = tenant.get()
            submission.options["priority"] = "low"
            yield
            seen.append(("stored", submission.task, submission.calls))

        @covey.around_call
        def restore(context, arguments):
            tenant.set(context.attributes["tenant"])
            arguments["a"] += 10
            yield
            seen.append(("ran", context.task, tenant.get()))

        tenant.set("acme")
        with covey.testing.Cluster() as cluster:
            self.assertEqual(covey.wait(add_later.submit(1)).json(), 22)
        want = [("stored", "add-later", [{"a": 1}]), ("stored", "add", [{"a": 11}]), ("ran", "add", "acme"), ("ran", "add-later", "acme")]
        self.assertEqual(seen, want)
        self.assertEqual(cluster.calls[0].priority, "low")

    def test_the_first_is_the_outermost_and_each_sees_the_exception(self):
        seen = []

        @contextlib.contextmanager
        def note(name):
            try:
                yield
            except KeyError:
                seen.append(name)
                raise

        covey.around_call(lambda *_: note("outer"))
        covey.around_call(lambda *_: note("inner"))
        with covey.testing.Cluster(), self.assertRaisesRegex(covey.Error, "KeyError"):
            covey.wait(fail.submit())
        self.assertEqual(seen, ["inner", "outer"])

    def test_async_middleware_is_refused(self):
        async def middleware(*_):
            yield

        with self.assertRaisesRegex(TypeError, "plain def"):
            covey.around_call(middleware)


@mock.patch.dict(os.environ, COVEY_EAGER="1")
class Eager(unittest.TestCase):
    def test_a_task_has_run_on_the_callers_thread_when_submit_returns(self):
        ran = []

        @covey.task
        def note(n: int):
            covey.progress(n)
            ran.append((n, threading.current_thread(), covey.current().task, covey.current().attempt))

        for n in 1, 2:  # One test's dedup must not drop the call of the next test.
            call = note.options(delay=3600, dedup="same", group="acme").submit(n)
            self.assertEqual(ran.pop(), (n, threading.current_thread(), "note", 1))
            self.assertEqual(covey.status(call)["progress"], n)
        self.assertEqual(covey.group("acme").wait()["succeeded"], 2)

    def test_an_async_task_runs_on_the_callers_loop(self):
        loops = []

        @covey.task
        async def where():
            loops.append(asyncio.get_running_loop())

        async def main():
            await where.asubmit()
            self.assertEqual(loops, [asyncio.get_running_loop()])
            self.assertEqual(covey.wait(add_later.submit(1)).json(), 2)

        asyncio.run(main())

    def test_the_submission_raises_the_tasks_exception(self):
        with self.assertRaisesRegex(KeyError, "nest"):
            fail.submit()
        with self.assertRaisesRegex(KeyError, "nest"):
            asyncio.run(fail.asubmit_all([fail.bind()]))

    def test_other_operations_need_a_cluster_or_a_fake(self):
        with self.assertRaisesRegex(covey.Error, "NotConfigured"):
            covey.submit("elsewhere")
        with covey.testing.call(invoke=lambda *_: 7):
            self.assertEqual((covey.invoke("elsewhere").json(), covey.wait(add.submit(1)).json()), (7, 2))
        with covey.testing.Cluster() as cluster:
            add.submit(1)
            self.assertEqual(cluster.calls[0].status, "waiting")
