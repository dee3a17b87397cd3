import dataclasses
import datetime
import decimal
import enum
import uuid


class State(enum.Enum):
    PAID = "paid"


@dataclasses.dataclass
class Order:
    id: uuid.UUID
    total: decimal.Decimal
    state: State
    days: dict


def handler(event, context):
    circle = []
    circle.append(circle)
    return {
        "order": Order(uuid.UUID(int=1), decimal.Decimal("19.90"), State.PAID, {datetime.date(2025, 6, 1): [datetime.time(9, 30)]}),
        "moment": datetime.datetime(2025, 6, 1, 12, tzinfo=datetime.timezone.utc),
        "object": {"at": datetime.date.min, "connection": object()},
        "class": Order,
        "nan": float("nan"),
        "circle": circle,
        "tuple key": {(1, 2): 3},
        "yielded": iter([{1, 2}]),
    }[event]


async def awaited(event, context):
    return handler(event, context)
