"""Tests that a task's argument arrives as its parameter declares, or is refused."""

from __future__ import annotations

import collections
import dataclasses
import enum
import functools
import json
import unittest
from collections.abc import Mapping, Sequence
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Literal, NamedTuple, NewType, Optional, TypedDict, Union
from uuid import UUID

import covey
import covey.testing

if TYPE_CHECKING:
    from fractions import Fraction  # noqa: F401

UserID = NewType("UserID", int)
Json = Union[int, list["Json"]]
NOON = datetime(2027, 1, 10, 12, 0, 0, 7, timezone(timedelta(hours=2)))
ID = UUID(int=7)


class Size(enum.Enum):
    SMALL = "s"


@dataclasses.dataclass
class Line:
    price: Decimal
    parts: list[Line] = dataclasses.field(default_factory=list)
    stamp: int = dataclasses.field(default=0, init=False)


@dataclasses.dataclass
class SpecialLine(Line):
    note: str = ""


@dataclasses.dataclass
class Doubling:
    n: int

    def __post_init__(self):
        self.n *= 2


class Point(NamedTuple):
    x: int
    day: Optional[date] = None


class Event(TypedDict):
    at: datetime


def task_of(annotation):
    """Return a task with one parameter, and the list of the values that it gets."""
    arrived = []

    def take(value):
        arrived.append(value)

    take.__annotations__ = {"value": annotation} if annotation else {}
    return covey.task(take), arrived


class Case(unittest.TestCase):
    def setUp(self):
        self.cluster = covey.testing.Cluster(eager=True).__enter__()
        self.addCleanup(self.cluster.__exit__)


class Values(Case):
    def test_a_value_arrives_as_it_was_sent(self):
        stamped = Line(Decimal("1.10"), [Line(Decimal(2))])
        stamped.stamp = 5
        for annotation, value in [
            ("int", 1 << 70), ("str", ""), ("bool", False), ("float", 0.1), ("bytes", b"\xff"), ("None", None),
            ("datetime", NOON), ("datetime", NOON.replace(tzinfo=None)), ("date", NOON.date()), ("time", time(1, 2)),
            ("UUID", ID), ("Decimal", Decimal("0.10")), ("Size", Size.SMALL), ("Path", Path("a/b")), ("UserID", 7), ("timedelta", timedelta(3, 2, 1)),
            ("Line", stamped), ("Point", Point(1, NOON.date())), ("Event", {"at": NOON}),
            ("list[UUID]", [ID]), ("set[Size]", {Size.SMALL}), ("frozenset[int]", frozenset([1])), ("tuple[int, ...]", (1, 2)),
            ("tuple[date, str]", (NOON.date(), "")), ("Sequence[Decimal]", [Decimal(1)]), ("Mapping[str, Line]", {"a": stamped}),
            ("dict[int, date]", {1: NOON.date()}), ("dict[UUID, int]", {ID: 1}), ("dict[str, int]", {"1": 1}), ("dict", {"a": [1]}),
            ("Optional[UUID]", None), ("Optional[UUID]", ID), ("Union[float, int]", 1), ("Union[datetime, date]", NOON.date()),
            ("Union[int, str]", "1"), ("Literal['a', 1]", 1), ("Literal[Size.SMALL]", Size.SMALL), ("Annotated[date, 'note']", NOON.date()),
            (Annotated[Sequence[Union[int, str]], 0], [1]), (Mapping[Literal["a"], Any], {"a": 1}),
            (None, {"a": [1, 2.5, None, True, "x"]}), ("Any", [{}]), ("Json", [[1], 2]),
        ]:
            with self.subTest(annotation=annotation, value=value):
                task, arrived = task_of(annotation)
                covey.wait(task.submit(value))
                self.assertEqual(repr(arrived), repr([value]))

    def test_a_value_takes_the_declared_type(self):
        for annotation, value, want in [("float", 1, 1.0), ("Sequence[int]", (1,), [1]), ("dict", collections.OrderedDict(a=1), {"a": 1})]:
            task, arrived = task_of(annotation)
            task.submit(value)
            self.assertEqual(repr(arrived), repr([want]))

    def test_a_value_that_would_change_is_refused(self):
        for annotation, value, message in [
            ("int", "1", "value must be int, not str"), ("int", True, "not bool"), ("int", None, "not None"), ("float", float("nan"), "finite"),
            ("date", NOON, "not datetime"), ("UUID", str(ID), "must be UUID"), ("Decimal", 0.1, "not float"), ("Size", "s", "must be Size"),
            ("list[Line]", [Line(Decimal(1), [Line(1)])], r"value\[0\].parts\[0\].price must be Decimal"), ("Sequence[str]", "abc", "not str"),
            ("Line", SpecialLine(Decimal(1)), "would arrive as Line"), ("Doubling", Doubling(1), "would arrive changed"),
            ("Event", {}, "value.at is missing"), ("tuple[int, int]", (1,), "2 items"), ("Literal[1]", True, "one of 1"),
            ("Union[str, UUID]", ID, "would arrive as str"), ("Optional[int]", "", "must be int"), ("Union[int, str]", [], "int or str"),
            ("dict", {1: 2}, "would arrive as text"), ("Case", self, "cannot be sent"), ("Fraction", 1, "TYPE_CHECKING"),
            (None, NOON, "does not preserve"), (None, (1,), "tuple"), (None, {1: 2}, "as text"), (None, {"a": [ID]}, r"value.a\[0\]"),
            ("Union[int, str, list[int]]", [""], r"value\[0\] must be int"), (None, Size.SMALL, "Size"), (None, b"", "bytes"),
        ]:
            with self.subTest(annotation=annotation, value=value), self.assertRaisesRegex(TypeError, "^take: the argument .*" + message):
                task_of(annotation)[0].submit(value)
        self.assertEqual(self.cluster.calls, [])

    def test_other_languages_write_some_values_differently(self):
        for annotation, given, want in [("datetime", "2027-01-10T10:00:00.000007Z", NOON), ("Decimal", 0.1, Decimal("0.1"))]:
            _, arrived = task_of(annotation)
            covey.invoke("take", {"value": given})
            self.assertEqual(arrived, [want])


class Payloads(Case):
    def test_the_payload_has_the_given_arguments_by_name(self):
        @covey.task
        def report(report_id: int, force: bool = False, *, delay: date = None, self=0):
            return [report_id, force, delay, self]

        self.assertEqual(covey.wait(report.submit(1, delay=NOON.date(), self=2)).json(), [1, False, "2027-01-10", 2])
        self.assertEqual(self.cluster.calls[0].payload, {"report_id": 1, "delay": "2027-01-10", "self": 2})
        self.assertEqual(self.cluster.calls[0].delay, 0)
        self.assertEqual(covey.wait(report.submit(1, delay=None)).json(), [1, False, None, 0])
        with self.assertRaisesRegex(TypeError, "report: missing .*report_id"):
            report.submit()

    def test_a_call_that_no_longer_fits_names_the_parameter(self):
        @covey.task
        def report(report_id: int, day: Optional[date] = None): ...

        for payload, message in [
            ({}, "report_id is missing"), ({"report_id": 1, "id": 1}, "id is unknown"), ({"report_id": "1"}, "report_id must be int"),
            ({"report_id": 1, "day": "soon"}, "day is not a valid date"), ([1], r"\(event, /\)"), ("text", "JSON object"),
        ]:
            with self.subTest(payload=payload):
                with self.assertRaisesRegex(covey.Error, message) as caught:
                    covey.invoke("report", payload)
                self.assertEqual((caught.exception.type, caught.exception.final), ("InvalidInput", True))

    def test_no_payload_means_no_arguments(self):
        @covey.task
        def nightly(days: int = 3):
            return days

        for payload in None, b"", "", {}:
            self.assertEqual(covey.invoke("nightly", payload).json(), 3)

    def test_a_positional_only_parameter_takes_the_whole_payload(self):
        @covey.task
        def on_event(event: Event, /):
            return event["at"].year

        @covey.task
        def anything(event=7, /):
            return repr(event)

        self.assertEqual(covey.invoke("on_event", {"at": NOON}).json(), 2027)
        on_event.submit({"at": NOON})
        self.assertEqual(self.cluster.calls[0].payload, {"at": NOON.isoformat()})
        for value in b"\xff", "text", "", [1], {"event": 1}:
            self.assertEqual(covey.wait(anything.submit(value)).text(), repr(value))
        self.assertEqual(covey.wait(anything.submit()).text(), "7")
        with self.assertRaisesRegex(TypeError, "default"):
            anything.submit(None)

    def test_variable_arguments_and_decorators(self):
        def first_by_position(function):
            return functools.wraps(function)(lambda first, *args, **kwargs: function(first + 1, *args, **kwargs))

        @covey.task
        @first_by_position
        def varied(a: int, b=2, *rest: UUID, **more: date):
            return repr((a, b, rest, more))

        self.assertEqual(covey.wait(varied.submit(0, 5, ID, more=NOON.date())).text(), repr((1, 5, (ID,), {"more": NOON.date()})))
        self.assertEqual(json.dumps(self.cluster.calls[0].payload), json.dumps({"a": 0, "b": 5, "rest": [str(ID)], "more": "2027-01-10"}))
        self.assertEqual(covey.wait(varied.submit(0)).text(), repr((1, 2, (), {})))
        with self.assertRaisesRegex(TypeError, "cannot be named rest"):
            varied.submit(0, rest=NOON.date())
