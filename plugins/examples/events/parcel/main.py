"""Requests shipping for an order. One of three subscribers to the order topic."""

import covey


def handler(order, context):
    grams = sum(item["count"] * item["grams"] for item in order["items"])
    parcel = {"order": order["id"], "to": order["address"], "size": "large" if grams > 2000 else "small"}
    # key keeps the parcels for one address in order; dedup drops a redelivered order.
    covey.queue("shipping").send(parcel, key=order["address"], dedup=order["id"])
    return parcel
