"""Tests the schedules that a program makes, in a fake cluster and with COVEY_EAGER."""

import asyncio
import os
import unittest
from datetime import date
from unittest import mock

import covey
import covey.testing
from covey import _middleware

DAILY = "0 6 * * *"


@covey.task
def digest(since: date, key: str = "", cron: str = "", zone: str = "") -> None: ...


class Schedules(unittest.TestCase):
    def setUp(self):
        self.cluster = covey.testing.Cluster(["other"])
        self.cluster.__enter__()
        self.addCleanup(self.cluster.__exit__)

    def test_options_never_collide_with_the_parameters(self):
        digest.options(zone="Asia/Tokyo", key="order", unique="one").schedule("acme", DAILY, date(2030, 1, 2), key="k", cron="c", zone="z")
        own = {"key": "k", "cron": "c", "zone": "z"}
        payload, arguments = {"since": "2030-01-02", **own}, {"since": date(2030, 1, 2), **own}
        self.assertEqual(list(digest.schedules()), [covey.Schedule("acme", DAILY, "Asia/Tokyo", payload, arguments, order_key="order", unique="one")])
        self.assertEqual((self.cluster.run(), list(covey.schedules("other"))), (0, []))
        self.assertEqual([digest.unschedule("acme"), digest.unschedule("acme")], [True, False])

    def test_the_async_forms(self):
        async def main():
            await digest.aschedule("a", DAILY, date.min)
            return [one.arguments async for one in digest.aschedules()], await digest.aunschedule("a"), await digest.aunschedule("a")

        self.assertEqual(asyncio.run(main()), ([{"since": date.min}], True, False))

    def test_a_payload_keeps_its_type(self):
        payloads = [None, "", "text", b"", b"{}", [1]]
        for n, payload in enumerate(payloads):
            covey.schedule("other", str(n), DAILY, payload)
        self.assertEqual([one.payload for one in covey.schedules("other")], payloads)

    def test_arguments_that_no_longer_fit_hide_no_schedule(self):
        covey.schedule("digest", "old", DAILY, {"day": 1})
        digest.schedule("recent", DAILY, date.min)
        self.assertEqual([(one.key, one.arguments) for one in digest.schedules()], [("old", None), ("recent", {"since": date.min})])

    def test_mistakes_store_nothing(self):
        with self.assertRaisesRegex(TypeError, "since"):
            digest.schedule("a", DAILY, "2030-01-02")
        for options in {"dedup": "d"}, {"delay": 1}, {"after": "g"}, {"replace": True}, {"tx": object()}:
            with self.subTest(options), self.assertRaisesRegex(TypeError, next(iter(options))):
                digest.options(**options).schedule("a", DAILY, date.min)
        with self.assertRaisesRegex(TypeError, "zone"):
            digest.options(zone="UTC").submit(date.min)
        for key in None, "", "\ud800", "k" * 257:
            with self.subTest(ascii(key)), self.assertRaisesRegex(covey.Error, "key must be 1 to 256 bytes"):
                digest.schedule(key, DAILY, date.min)
        self.assertEqual(list(digest.schedules()), [])

    def test_it_takes_nothing_from_the_running_call_or_from_middleware(self):
        context = covey.Context("call", trace="trace", attributes={"covey-group": "acme"})
        with covey.testing.call(context), mock.patch.object(_middleware, "_of_submissions", [self.fail]):
            digest.schedule("a", DAILY, date.min)
        self.assertEqual([(one.group, one.attributes) for one in digest.schedules()], [("", {})])


class Eager(unittest.TestCase):
    def test_a_tasks_schedules_need_no_cluster(self):
        with mock.patch.dict(os.environ, COVEY_EAGER="1"):
            digest.schedule("a", DAILY, date.min)
            self.assertEqual(([one.key for one in digest.schedules()], digest.unschedule("a")), (["a"], True))
