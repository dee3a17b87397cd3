"""The handlers of one application, which each of the three tools packages. Nothing here is specific to Covey."""
import functools
import json
import os
import uuid

import boto3

client = functools.cache(boto3.client)
env = os.environ


def record(event, context):
    item = {"id": {"S": str(uuid.uuid4())}, "function": {"S": context.function_name}, "event": {"S": json.dumps(event)}}
    client("dynamodb").put_item(TableName=env["SEEN"], Item=item)
    return {"statusCode": 200, "body": "recorded"}


def work(event, context):
    record(event, context)
    if "poison" in json.dumps(event):
        raise ValueError("cannot digest this")
    return "done"


def seen(event, context):
    pages = client("dynamodb").get_paginator("scan").paginate(TableName=env["SEEN"], ConsistentRead=True)
    calls = [{"function": item["function"]["S"], "event": json.loads(item["event"]["S"])} for page in pages for item in page["Items"]]
    return {"statusCode": 200, "body": json.dumps(calls)}


def front(event, context):
    if event["httpMethod"] == "GET":
        return seen(event, context)
    record(event, context)
    text = event["body"]
    document = json.dumps({"text": text})
    match event["pathParameters"]["to"]:
        case "queue":
            client("sqs").send_message(QueueUrl=env["QUEUE"], MessageBody=text)
        case "topic":
            client("sns").publish(TopicArn=env["TOPIC"], Message=text)
        case "bus":
            client("events").put_events(Entries=[{"EventBusName": env["BUS"], "Source": "shop", "DetailType": text, "Detail": document}])
        case "bucket":
            client("s3").put_object(Bucket=env["BUCKET"], Key=text, Body=b"quail")
        case "stream":
            client("kinesis").put_record(StreamName=env["STREAM"], PartitionKey="one", Data=text)
        case "table":
            client("dynamodb").put_item(TableName=env["TABLE"], Item={"id": {"S": "one"}, "kind": {"S": text}})
        case "task":
            client("lambda").invoke(FunctionName=env["TASK"], InvocationType="Event", Payload=document)
    return {"statusCode": 200, "body": "sent"}
