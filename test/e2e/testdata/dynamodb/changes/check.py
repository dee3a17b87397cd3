"""Changes items from outside, and checks the records that watch.py got."""

import time
from decimal import Decimal

import boto3

dynamodb = boto3.resource("dynamodb")
carts, seen = dynamodb.Table("carts"), dynamodb.Table("seen")


def equal(got, want):
    assert got == want, f"got {got!r}, want {want!r}"


def batches(table):
    return seen.get_item(Key={"id": table}, ConsistentRead=True).get("Item", {}).get("batches", [])


def settled(table, count):
    """Waits for count records, in the order of their delivery. It omits a failed record and the rest of
    its batch, because those are delivered again."""
    deadline = time.monotonic() + 120
    while True:
        records = []
        for batch in batches(table):
            failures = [r["failed"] for r in batch] + [True]
            records += batch[: failures.index(True)]
        if len(records) >= count:
            return records
        assert time.monotonic() < deadline, f"want {count} records of {table}: {batches(table)}"
        time.sleep(0.1)


def changes(records):
    return [(r["name"], r["old"], r["new"]) for r in records]


def check_partial_failure():
    # One transaction puts its records in one batch.
    items = [{"buyer": "ann", "line": n, "failOnce": n == 1} for n in range(3)]
    dynamodb.meta.client.transact_write_items(TransactItems=[{"Put": {"TableName": "carts", "Item": i}} for i in items])
    records = settled("carts", 3)
    equal([r["failed"] for r in batches("carts")[0]], [False, True, False])
    equal(sorted((r["new"] for r in records), key=lambda i: i["line"]), items)
    equal(len({r["sequence"] for r in records}), 3)


def check_order():
    keys = [{"buyer": "bob", "line": Decimal(n)} for n in ("-1", "2.5")]
    details = {"price": Decimal("0.10000000000000000001"), "tags": {"a"}, "gift": {"to": [None, ""]}}
    versions = [{**details, "version": v, "failOnce": v == 2} for v in range(5)]
    for version in versions:
        for key in keys:
            carts.put_item(Item={**key, **version})
            carts.put_item(Item={**key, **version})  # changes nothing, and so has no record
    for key in keys:
        carts.delete_item(Key=key)

    records = settled("carts", 3 + 12)
    for key in keys:
        own = [r for r in records if r["keys"] == key]
        images = [{**key, **v} for v in versions]
        equal(changes(own), list(zip(["INSERT"] + ["MODIFY"] * 4 + ["REMOVE"], [None] + images, images + [None])))
        equal([r["sequence"] for r in own], sorted({r["sequence"] for r in own}))
        equal([(r["view"], r["identity"]) for r in own], [("NEW_AND_OLD_IMAGES", {})] * 6)


def check_expiry():
    key = {"buyer": "eve", "line": 1}
    item = {**key, "expiresAt": int(time.time()) + 1}
    carts.put_item(Item=item)
    records = settled("carts", 15 + 2)[15:]
    equal(changes(records), [("INSERT", None, item), ("REMOVE", item, None)])
    equal(records[1]["identity"], {"type": "Service", "principalId": "dynamodb.amazonaws.com"})
    assert "Item" not in carts.get_item(Key=key)


def check_view(name, view, images):
    table = dynamodb.Table(name)
    key = {"id": b"\xfe"}
    table.put_item(Item={**key, "n": 1})
    table.put_item(Item={**key, "n": 2})
    table.delete_item(Key=key)
    records = settled(name, 3)
    equal(changes(records), [(event, *pair) for event, pair in zip(["INSERT", "MODIFY", "REMOVE"], images)])
    equal([(r["keys"], r["view"]) for r in records], [(KEY, view)] * 3)
    equal(table.stream_specification, {"StreamEnabled": True, "StreamViewType": view})


# Powertools leaves binary values in base64, as the event has them.
KEY = {"id": "/g=="}
FIRST, SECOND = {**KEY, "n": 1}, {**KEY, "n": 2}

check_partial_failure()
check_order()
check_expiry()
check_view("only-new", "NEW_IMAGE", [(None, FIRST), (None, SECOND), (None, None)])
check_view("only-old", "OLD_IMAGE", [(None, None), (FIRST, None), (SECOND, None)])
check_view("only-keys", "KEYS_ONLY", [(None, None)] * 3)
print("passed")
