"""Prices and signs an order, stores it, and announces the sale."""

import hmac
import os

import covey
from prices import CENTS


def handler(order, context):
    if order["item"] not in CENTS:
        raise covey.Error("UnknownItem", order["item"])
    sale = {**order, "cents": CENTS[order["item"]] * order["count"], "currency": os.environ["CURRENCY"]}
    signed = f"{sale['id']} {sale['cents']}".encode()
    sale["signature"] = hmac.new(os.environ["SIGNING_KEY"].encode(), signed, "sha256").hexdigest()
    # Both writes are idempotent, so a redelivered order is harmless.
    covey.table("orders").put(sale["id"], sale)
    covey.topic("sales").send(sale, dedup=sale["id"])
