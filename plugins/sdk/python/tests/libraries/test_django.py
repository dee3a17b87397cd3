"""Tests the backend for django.tasks, and tasks in Django's own tests."""

import importlib
import unittest
from datetime import timedelta
from uuid import UUID

import covey
import covey.testing
import django
from covey import _tasks
from django.conf import settings
from django.db import connection
from django.test import TestCase
from django.utils import timezone

settings.configure(
    TASKS={"default": {"BACKEND": "covey.django.TaskBackend"}},
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
)
django.setup()
tasks = importlib.import_module("django.tasks" if django.VERSION >= (6,) else "django_tasks")


class OutOfStock(Exception):
    pass


@tasks.task(priority=10)
def receipt(order: UUID, lines=()):
    return [order, lines]


@tasks.task(takes_context=True)
async def attempt(context, text):
    return f"{text} {context.attempt} {context.task_result.id}"


@tasks.task
def fail(own):
    raise OutOfStock("eggs") if own else KeyError("nest")


@tasks.task
def a_task_with_a_name_that_is_longer_than_what_covey_allows_for_one_(): ...


@covey.task
def count() -> int:
    with connection.cursor() as cursor:
        return cursor.execute("select count(*) from nests").fetchone()[0]


@covey.task
async def acount() -> int:
    from asgiref.sync import sync_to_async

    return await sync_to_async(count)()


class Backend(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(covey.testing.Cluster())

    def test_a_function_serves_each_task_once(self):
        receipt.using(priority=0)
        served = _tasks.served()
        self.assertEqual(served["test_django-receipt"]._declaration, {"name": "test_django-receipt", "priority": "high"})
        self.assertEqual(len(served), 6)
        for name in served:
            self.assertRegex(name, r"^[a-z0-9][\w-]{0,61}[a-z0-9]$")

    def test_a_result_follows_its_call(self):
        result = receipt.enqueue("7", lines=(1, 2))
        self.assertEqual((result.status, self.cluster.calls[0].payload), ("READY", {"order": "7", "lines": [1, 2]}))
        self.cluster.run()
        result.refresh()
        self.assertEqual((result.status, result.attempts, result.return_value), ("SUCCESSFUL", 1, ["7", [1, 2]]))
        self.assertLess(abs(timezone.now() - result.enqueued_at), timedelta(hours=1))
        with self.assertRaises(importlib.import_module(tasks.__name__ + ".exceptions").TaskResultDoesNotExist):
            receipt.get_result("absent")

    def test_options(self):
        receipt.using(priority=-1, run_after=timezone.now() + timedelta(days=2)).enqueue("7")
        self.assertEqual((self.cluster.calls[0].priority, round(self.cluster.calls[0].delay / 86400)), ("low", 2))

    def test_an_async_task_with_a_context(self):
        result = attempt.enqueue("run")
        self.cluster.run()
        self.assertEqual(attempt.get_result(result.id).return_value, f"run 1 {result.id}")

    def test_a_failure_has_its_class_and_sends_the_signals(self):
        signals, seen = importlib.import_module(tasks.__name__ + ".signals"), []

        def note(task_result, **_):
            seen.append(task_result.status)

        for signal in signals.task_enqueued, signals.task_started, signals.task_finished:
            signal.connect(note)
        for own, want in (True, OutOfStock), (False, KeyError):
            result = fail.enqueue(own)
            with self.assertLogs(tasks.__name__, "ERROR"):
                self.cluster.run()
            result.refresh()
            self.assertEqual((result.status, result.errors[0].exception_class), ("FAILED", want))
        self.assertEqual(seen, ["READY", "RUNNING", "FAILED"] * 2)


class Transaction(TestCase):
    def setUp(self):
        self.enterContext(covey.testing.Cluster(eager=True))
        with connection.cursor() as cursor:
            cursor.execute("create table nests as select 1")

    def test_a_task_sees_the_tests_rows(self):
        self.assertEqual([covey.wait(task.submit()).json() for task in (count, acount)], [1, 1])

    async def test_it_does_so_in_an_async_test(self):
        for task in count, acount:
            self.assertEqual((await covey.await_(await task.asubmit())).json(), 1)
