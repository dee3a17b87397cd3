"""Tests the options unique and after, in a fake cluster and with COVEY_EAGER."""

import contextlib
import os
import unittest
from unittest import mock

import covey
import covey.testing


@covey.task
def part(n: int) -> float:
    return 1 / n


@covey.task
def total() -> list:
    return list(covey.current().after)


@covey.task
def split() -> list:
    """Wait for the parts, but not for the call that follows them in the same group."""
    part.submit(1)
    follower = total.options(after="upload").submit()
    return [follower, covey.group("upload").wait(timeout=60)["succeeded"]]


class Fake(unittest.TestCase):
    def setUp(self):
        self.cluster = covey.testing.Cluster(sources=["queue/mail"])
        self.cluster.__enter__()
        self.addCleanup(self.cluster.__exit__)

    def test_a_unique_key_belongs_to_one_task(self):
        first, second = part.submit_all([part.bind(1), part.bind(2)], each=lambda _: {"unique": "k"})
        self.assertEqual((first.duplicate, second.duplicate, second), (False, True, first))
        self.assertFalse(total.options(unique="k").submit().duplicate)

    def test_a_duplicate_does_not_take_its_dedup(self):
        part.options(unique="k").submit(1)
        self.assertTrue(part.options(unique="k", dedup="d").submit(2).duplicate)
        self.assertFalse(part.options(dedup="d").submit(3).duplicate)

    def test_a_wait_runs_a_chain_of_groups_and_nothing_else(self):
        part.submit(1)
        part.options(key="k").submit(1)
        part.options(group="first one", key="k").submit_all([part.bind(0), part.bind(1)])
        middle = total.options(group="second", after="first one").submit()
        last = total.options(after="second", priority="high").submit()
        self.assertEqual([covey.wait(call).json() for call in (last, middle)], [["second", 1, 0, 0], ["first one", 1, 1, 0]])
        self.assertEqual((self.cluster.calls[0].status, covey.status(last)["after"]), ("waiting", ""))

    def test_a_group_that_is_empty_holds_nothing_up(self):
        early = total.options(after="g").submit()
        part.options(group="g").submit(1)
        self.assertEqual(covey.wait(early).json(), ["g", 0, 0, 0])

    def test_a_handler_does_not_wait_for_what_follows_its_group(self):
        follower, succeeded = covey.wait(split.options(group="upload").submit()).json()
        self.assertEqual((succeeded, covey.wait(follower).json()), (1, ["upload", 2, 0, 0]))

    def test_a_message_has_neither_option(self):
        for name in "unique", "after":
            with self.assertRaisesRegex(TypeError, name):
                covey.queue("mail").send(1, **{name: "x"})


class Outside(unittest.TestCase):
    def test_eager_counts_groups(self):
        with mock.patch.dict(os.environ, COVEY_EAGER="1"):
            for n in range(3):
                with contextlib.suppress(ZeroDivisionError):
                    part.options(group="eager parts", unique="k").submit(n)
            self.assertEqual(covey.wait(total.options(after="eager parts").submit()).json(), ["eager parts", 2, 1, 0])

    def test_the_context_reads_the_attribute(self):
        self.assertEqual(covey.Context(attributes={"covey-after": "3 2 1 a 4 b"}).after, covey.Ended("a 4 b", 3, 2, 1))
        for attributes in {}, {"covey-after": "not a count at all"}:
            self.assertIsNone(covey.Context(attributes=attributes).after)
