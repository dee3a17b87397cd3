"""Writes how much of each item has been sold."""

import covey
from prices import CENTS


def handler(tick, context):
    sold = dict.fromkeys(CENTS, 0)
    for item in covey.table("orders").list():
        sale = item.json()
        sold[sale["item"]] += sale["count"]
    covey.bucket("documents").put(f"reports/{tick['time'][:10]}.csv", "".join(f"{name},{n}\n" for name, n in sold.items()))
    return sold
