"""Keeps its table in an outside engine, and its queue and its bucket in Covey."""

import json
import os

import boto3

# Only this client gets the engine's key. In AWS_ACCESS_KEY_ID, it would replace Covey's.
orders = boto3.resource(
    "dynamodb",
    aws_access_key_id=os.environ["ENGINE_KEY_ID"],
    aws_secret_access_key=os.environ["ENGINE_SECRET_KEY"],
).Table("orders")
packing = boto3.resource("sqs").get_queue_by_name(QueueName="packing")
receipts = boto3.resource("s3").Bucket("receipts")


def handler(order, context):
    orders.put_item(Item=order)
    receipts.put_object(Key=order["id"], Body=json.dumps(order))
    packing.send_message(MessageBody=order["id"])
