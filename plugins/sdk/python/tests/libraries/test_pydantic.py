"""Tests pydantic's models as the arguments and results of tasks."""

import unittest
from datetime import datetime, timezone
from typing import Any, Optional
from uuid import UUID, uuid4

import covey
import covey.testing
from pydantic import BaseModel, Field, SecretStr


class Order(BaseModel, strict=True):
    id: UUID = Field(default_factory=uuid4)
    placed: datetime = Field(alias="placedAt")
    note: Any = None
    card: Optional[SecretStr] = None


class RushOrder(Order):
    hours: int = 1


arrived = []
NOW = datetime.now(timezone.utc)


@covey.task
def ship(orders: list[Order]) -> Order:
    arrived.append(orders)
    return orders[0]


class Models(unittest.TestCase):
    def setUp(self):
        self.enterContext(covey.testing.Cluster(eager=True))

    def test_a_model_arrives_and_returns(self):
        order = Order(placedAt=NOW)
        self.assertEqual(Order.model_validate_json(covey.wait(ship.submit([order])).text()), order)
        self.assertEqual(arrived.pop(), [order])

    def test_a_model_that_would_change_is_refused(self):
        for order in Order(placedAt=NOW, card=SecretStr("4111")), Order(placedAt=NOW, note=NOW), RushOrder(placedAt=NOW), {"placedAt": NOW}:
            with self.subTest(order), self.assertRaisesRegex(TypeError, r"orders\[0\]"):
                ship.submit([order])

    def test_a_payload_that_does_not_fit_is_invalid(self):
        with self.assertRaisesRegex(covey.Error, r"(?s)InvalidInput: .*orders\[0\] is not a valid Order.*placedAt"):
            covey.invoke("ship", {"orders": [{}]})
