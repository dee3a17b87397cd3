"""Writes a nightly report of the items that are low in stock."""

import csv
import io

import covey


def handler(tick, context):
    out = io.StringIO()
    rows = csv.writer(out)
    rows.writerow(["item", "left"])
    short = 0
    for item in covey.table("stock").list():
        left = item.json()["left"]
        if left < 10:
            rows.writerow([item.key, left])
            short += 1
    day = tick["time"][:10]
    covey.bucket("reports").put(f"stock/{day}.csv", out.getvalue(), content_type="text/csv")
    return {"day": day, "short": short}
