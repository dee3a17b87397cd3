"""A durable function. After a wait or a crash, the handler runs again from the top, and each
finished step returns its recorded result. So keep I/O, clocks and random numbers inside steps."""

from aws_durable_execution_sdk_python import DurableContext, durable_execution
from aws_durable_execution_sdk_python.config import Duration

from steps import charge, ship


@durable_execution
def handler(event, context: DurableContext):
    order = event["order"]
    payment = context.step(lambda _: charge(order), name="charge")
    context.wait(Duration.from_seconds(2), name="packing")  # or days: nothing runs meanwhile
    parcel = context.step(lambda _: ship(order), name="ship")
    return {"payment": payment, "parcel": parcel}
