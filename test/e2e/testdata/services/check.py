"""Drives app.py with a current boto3, and parses the events that it got with Powertools."""

import json
import os
import urllib.request

from aws_lambda_powertools.event_handler import APIGatewayRestResolver
from aws_lambda_powertools.utilities.parser import models

from app import ARN, ClientError, client, refused, sqs, url, use_services

functions, s3 = client("lambda"), client("s3")


def invoke(name, **event):
    out = functions.invoke(FunctionName=name, Payload=json.dumps(event))
    return out.get("FunctionError"), json.load(out["Payload"])


def stream(**event):
    *chunks, last = functions.invoke_with_response_stream(FunctionName="app", Payload=json.dumps(event))["EventStream"]
    return b"".join(c["PayloadChunk"]["Payload"] for c in chunks), last["InvokeComplete"].get("ErrorCode")


error, inside = invoke("app", do="services")
assert not error and inside["arn"] == "arn:aws:sts::000000000000:assumed-role/shop/app", inside
results = {"inside": inside, "outside": use_services("outside")}
assert url("jobs").startswith(os.environ["AWS_ENDPOINT_URL"] + "/"), url("jobs")
refused(ClientError, "trigger", sqs.delete_queue, QueueUrl=url("jobs"))
refused(ClientError, "AssumeRoleWithWebIdentity", client("sts").assume_role_with_web_identity,
        RoleArn=inside["arn"], RoleSessionName="unsigned", WebIdentityToken="token")
s3.put_object(Bucket="files", Key="empty", Body=b"")
s3.delete_object(Bucket="files", Key="empty")

# Delivery is at least once, so the events are collected by name.
seen = set()
while len(seen) < 11:
    for message in sqs.receive_message(QueueUrl=url("seen"), WaitTimeSeconds=20, MaxNumberOfMessages=10).get("Messages", []):
        event = json.loads(message["Body"])
        print(event, flush=True)
        record = event.get("Records", [{}])[0]
        source = record.get("eventSource") or record.get("EventSource")
        if source == "aws:sqs":
            [r] = models.SqsModel(**event).Records
            name, got = r.body, {k: (a.dataType, a.stringValue, a.binaryValue) for k, a in r.messageAttributes.items()}
            assert r.eventSourceARN == ARN % ("sqs", "jobs") and got == {
                "type": ("String", "<order>", None), "subject": ("String", "mine", None),
                "depth": ("Number.int", "99", None), "caller": ("Binary", None, "AP8=")}
        elif source == "aws:sns":
            r = models.SnsModel(**event).Records[0].Sns
            name, got = r.Message, {k: (a.Type, a.Value) for k, a in r.MessageAttributes.items()}
            assert r.TopicArn == ARN % ("sns", "news") and r.Subject == "Hello" and got == {
                "type": ("String", "<order>"), "subject": ("String", "mine"), "depth": ("String", "99"), "caller": ("Binary", "AP8=")}
        elif source == "aws:kinesis":
            r = models.KinesisDataStreamModel(**event).Records[0].kinesis
            name = r.partitionKey
            assert r.data == b'{"n":1}' and r.sequenceNumber == results[name]["sequence"]
        elif source == "aws:s3":
            name = models.S3Model(**event).Records[0].eventName
        elif source == "aws:dynamodb":
            name = models.DynamoDBStreamModel(**event).Records[0].eventName
        else:
            r = models.EventBridgeModel(**event)
            name = r.source
            assert (r.account, r.region, r.time.year, r.resources, r.detail) == ("000000000000", "us-east-1", 2020, ["r"], {"n": 1})
        seen.add((source, name))


def post(path):
    with urllib.request.urlopen(os.environ["AWS_ENDPOINT_URL"] + "/app/shop" + path, b"a=b") as response:
        assert response.status == 201
        return json.load(response)


assert models.APIGatewayProxyEventV2Model(**post("/two?x=1&x=2")).queryStringParameters == {"x": "1,2"}
event = post("/one/7?x=1&x=2")
r = models.APIGatewayProxyEventModel(**event)
assert (r.resource, r.body, r.queryStringParameters, r.multiValueQueryStringParameters) == ("/one/{id}", "a=b", {"x": "2"}, {"x": ["1", "2"]})
resolver = APIGatewayRestResolver()
resolver.post("/one/<id>")(lambda id: [id])
assert resolver.resolve(event, None)["body"] == '["7"]'

assert stream(do="large", size=100_000) == (b'"' + b"x" * 100_000 + b'"', None)
assert stream(do="large") == (b"", "KeyError")
for name, event, want in [
    ("app", {"do": "large"}, "KeyError"),
    ("app", {"do": "large", "size": 7 << 20}, "Function.ResponseSizeTooLarge"),
    ("app", {"do": "exit"}, "Runtime.ExitError"),
    ("broken", {}, "Runtime.ImportModuleError"),
]:
    error, body = invoke(ARN % ("lambda", "function:" + name), **event)
    assert (error, body["errorType"]) == ("Unhandled", want), body
