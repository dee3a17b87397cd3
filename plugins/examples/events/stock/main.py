"""Deducts an order from the stock. One of three subscribers to the order topic."""

import covey


def handler(order, context):
    return {item["name"]: take(item["name"], item["count"], order["id"]) for item in order["items"]}


def take(name, count, order):
    """Deduct an item exactly once per order, retrying on concurrent updates."""
    stock = covey.table("stock")
    while True:
        item = stock.get(name)
        if item is None:
            raise covey.Error("UnknownItem", name)
        now = item.json()
        if order in now["orders"]:
            return now["left"]  # The event was redelivered.
        now = {"left": now["left"] - count, "orders": now["orders"][-99:] + [order]}
        try:
            stock.put(name, now, revision=item.revision)
            return now["left"]
        except covey.Conflict:
            pass
