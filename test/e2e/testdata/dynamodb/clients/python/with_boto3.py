"""Uses the table orders through boto3's resource API, in a function or as a program."""

from decimal import Decimal
from itertools import islice

import boto3
from boto3.dynamodb.conditions import Attr, Key
from boto3.dynamodb.types import Binary
from botocore.exceptions import ClientError

dynamodb = boto3.resource("dynamodb")
client = dynamodb.meta.client
orders = dynamodb.Table("orders")


def handler(event, context):
    assert [k["AttributeName"] for k in orders.key_schema] == ["buyer", "placed"], orders.key_schema
    one_item(event["name"] + "-one")
    many_items(event["name"])
    return "passed"


def equal(got, want):
    assert got == want, f"got {got!r}, want {want!r}"


def one_item(buyer):
    key = {"buyer": buyer, "placed": 1}
    item = {
        **key, "total": Decimal("12345678901234567890123456789012345.678"), "note": "", "paid": False, "coupon": None,
        "scan": Binary(b"\x00\xff"), "tags": {"é", "b"}, "sizes": {1, Decimal("2.5")}, "lines": [{"sku": "seed", "count": 2}],
    }
    orders.put_item(Item=item, ConditionExpression=Attr("buyer").not_exists())
    equal(orders.get_item(Key=key, ConsistentRead=True)["Item"], item)
    try:
        orders.put_item(Item=key, ConditionExpression=Attr("buyer").not_exists())
        raise AssertionError("the condition was ignored")
    except client.exceptions.ConditionalCheckFailedException:
        pass

    updated = orders.update_item(
        Key=key,
        UpdateExpression="SET #total = #total + :little ADD tags :tags REMOVE coupon",
        ConditionExpression=Attr("lines[0].count").between(1, 3) & Attr("tags").contains("é"),
        ExpressionAttributeNames={"#total": "total"},
        ExpressionAttributeValues={":little": Decimal("0.001"), ":tags": {"c"}},
        ReturnValues="UPDATED_NEW",
    )
    equal(updated["Attributes"], {"total": Decimal("12345678901234567890123456789012345.679"), "tags": {"é", "b", "c"}})
    assert "coupon" not in orders.delete_item(Key=key, ReturnValues="ALL_OLD")["Attributes"]
    assert "Item" not in orders.get_item(Key=key)


def many_items(buyer):
    with orders.batch_writer() as batch:
        for n in range(-10, 50):
            batch.put_item(Item={"buyer": buyer, "placed": n, "phase": f"{buyer}-{n % 2}", "total": n * 10, "note": "x"})

    newest = pages("query", KeyConditionExpression=Key("buyer").eq(buyer) & Key("placed").lt(40), ScanIndexForward=False)
    equal([len(p) for p in newest], [7] * 7 + [1])
    equal([i["placed"] for p in newest for i in p], list(range(39, -11, -1)))

    odd = pages("query", IndexName="byPhase", KeyConditionExpression=Key("phase").eq(buyer + "-1"), FilterExpression=Attr("total").gt(0))
    equal(sum(odd, []), [{"buyer": buyer, "placed": n, "phase": buyer + "-1", "total": n * 10} for n in range(1, 50, 2)])

    try:
        pages("query", IndexName="byPhase", KeyConditionExpression=Key("phase").eq(buyer + "-1"), FilterExpression=Attr("note").not_exists())
        raise AssertionError("a filter read an attribute that the index lacks")
    except ClientError as e:
        assert "does not project one or more filter attributes: [note]" in str(e), e
    totals = pages("scan", IndexName="byPhase", AttributesToGet=["total"])
    equal({name for page in totals for item in page for name in item}, {"total"})

    segments = [pages("scan", Segment=s, TotalSegments=3, FilterExpression=Attr("buyer").eq(buyer)) for s in range(3)]
    equal(sorted(i["placed"] for s in segments for p in s for i in p), list(range(-10, 50)))

    keys = [{"buyer": buyer, "placed": n} for n in range(-10, 50)]
    with orders.batch_writer() as batch:
        for key in keys[2:]:
            batch.delete_item(Key=key)
    left = dynamodb.batch_get_item(RequestItems={"orders": {"Keys": keys, "ProjectionExpression": "placed"}})
    equal(sorted(i["placed"] for i in left["Responses"]["orders"]), [-10, -9])
    equal(left["UnprocessedKeys"], {})


def pages(operation, **args):
    paginator = client.get_paginator(operation).paginate(TableName="orders", PaginationConfig={"PageSize": 7}, **args)
    return [page["Items"] for page in islice(paginator, 100)]


if __name__ == "__main__":
    print(handler({"name": "boto3-outside"}, None))
