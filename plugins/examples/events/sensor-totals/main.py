"""Tracks the count, sum, minimum and maximum of each sensor in a stream of readings."""

from collections import defaultdict

import covey


def handler(readings, context):
    by_sensor = defaultdict(list)
    for reading in readings:
        by_sensor[reading["sensor"]].append(reading)
    for sensor, batch in by_sensor.items():
        add(sensor, batch)
    return {"sensors": len(by_sensor)}


def add(sensor, batch):
    """Add readings to a sensor's totals, using their sequence numbers to skip duplicates."""
    sensors = covey.table("sensors")
    while True:
        item = sensors.get(sensor)
        total = item.json() if item else {"last": 0, "count": 0, "sum": 0}
        new = [reading for reading in batch if reading["n"] > total["last"]]
        if not new:
            return
        values = [reading["value"] for reading in new]
        total = {
            "last": new[-1]["n"],
            "count": total["count"] + len(values),
            "sum": round(total["sum"] + sum(values), 3),
            "least": min(values + [total["least"]] if item else values),
            "greatest": max(values + [total["greatest"]] if item else values),
        }
        try:
            sensors.put(sensor, total, revision=item.revision if item else 0)
            return
        except covey.Conflict:
            pass
