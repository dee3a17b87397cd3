"""An ordinary AWS Lambda function with no Covey-specific code."""

import json

import boto3
from botocore.exceptions import ClientError

s3 = boto3.client("s3")
functions = boto3.client("lambda")
sqs = boto3.client("sqs")
KEY = "a b/grün+1.txt"


def lambda_handler(event, context):
    s3.put_object(Bucket="pictures", Key=KEY, Body=b"0123456789" * 1000, ContentType="text/plain", Metadata={"note": "x"})
    got = s3.get_object(Bucket="pictures", Key=KEY, Range="bytes=2-5")
    head = s3.head_object(Bucket="pictures", Key=KEY)
    try:
        s3.get_object(Bucket="pictures", Key="none")
        missing = "found"
    except ClientError as err:
        missing = err.response["Error"]["Code"]
    try:
        s3.list_objects_v2(Bucket="accounts")
        foreign = "found"
    except ClientError as err:
        foreign = err.response["Error"]["Code"]
    answer = functions.invoke(FunctionName="other", Payload=json.dumps({"n": 1}))
    later = functions.invoke(FunctionName="other", InvocationType="Event", Payload=b"{}")
    orders = sqs.get_queue_url(QueueName="orders")["QueueUrl"]
    sqs.send_message(QueueUrl=orders, MessageBody="one egg")
    message = sqs.receive_message(QueueUrl=orders, WaitTimeSeconds=10)["Messages"][0]
    sqs.delete_message(QueueUrl=orders, ReceiptHandle=message["ReceiptHandle"])
    return {
        "message": message["Body"],
        "part": got["Body"].read().decode(),
        "size": head["ContentLength"],
        "type": head["ContentType"],
        "note": head["Metadata"]["note"],
        "keys": [o["Key"] for o in s3.list_objects_v2(Bucket="pictures")["Contents"]],
        "missing": missing,
        "foreign": foreign,
        "error": answer["FunctionError"] + " " + json.load(answer["Payload"])["errorType"],
        "later": later["StatusCode"],
    }
