"""A Lambda function that uses AWS's services. check.py also calls use_services from outside."""

import datetime
import json
import os

import boto3
from botocore.exceptions import ClientError

ARN = "arn:aws:%s:us-east-1:000000000000:%s"
# Covey has attributes of its own with some of these names.
ATTRIBUTES = {
    "type": {"DataType": "String", "StringValue": "<order>"},
    "subject": {"DataType": "String", "StringValue": "mine"},
    "depth": {"DataType": "Number.int", "StringValue": "99"},
    "caller": {"DataType": "Binary", "BinaryValue": b"\x00\xff"},
}


def client(service):
    return boto3.client(service, endpoint_url=os.environ["AWS_ENDPOINT_URL"])


sqs = client("sqs")


def handler(event, context):
    do = event.get("do")
    if do == "services":
        return use_services("inside")
    if do == "exit":
        os._exit(3)
    if do == "large":
        return "x" * event["size"]
    if "requestContext" in event:
        return {"statusCode": 201, "body": json.dumps(event)}
    for record in event.get("Records", []):
        if "receiptHandle" in record:
            sqs.delete_message(QueueUrl=url("jobs"), ReceiptHandle=record["receiptHandle"])
    sqs.send_message(QueueUrl=url("seen"), MessageBody=json.dumps(event))


def url(name):
    return sqs.get_queue_url(QueueName=name)["QueueUrl"]


def refused(kind, text, call, **args):
    try:
        call(**args)
    except kind as e:
        assert text in e.response["Error"]["Message"], e
        assert e.response["ResponseMetadata"]["RetryAttempts"] == 0, e
    else:
        raise AssertionError(f"{call.__name__} succeeded")


def use_services(name):
    manage_queues(name)
    sns, bus, kinesis = client("sns"), client("events"), client("kinesis")
    sqs.send_message(QueueUrl=url("jobs"), MessageBody=name, MessageAttributes=ATTRIBUTES)

    sns.publish(TopicArn=ARN % ("sns", "news"), Message=name, Subject="Hello", MessageAttributes=ATTRIBUTES)
    out = sns.publish_batch(TopicArn=ARN % ("sns", "quiet"), PublishBatchRequestEntries=[
        {"Id": "bad", "Message": "{}", "MessageStructure": "json"}, {"Id": "good", "Message": "x"}])
    assert [e["Id"] for e in out["Successful"] + out["Failed"]] == ["good", "bad"] and out["Failed"][0]["SenderFault"], out
    refused(sns.exceptions.NotFoundException, "covey topic create", sns.publish, TopicArn=ARN % ("sns", "none"), Message="x")
    refused(sns.exceptions.AuthorizationErrorException, "shop", sns.publish, TopicArn="arn:aws:sns:us-east-1:default:news", Message="x")
    refused(sns.exceptions.InvalidParameterException, "not a topic", sns.publish, TopicArn=ARN % ("sqs", "news"), Message="x")

    entry = {"Source": name, "DetailType": "paid", "Detail": '{"n":1}', "Resources": ["r"], "Time": datetime.datetime(2020, 1, 2)}
    out = bus.put_events(Entries=[
        {**entry, "EventBusName": ARN % ("events", "event-bus/sales")}, entry, {**entry, "Detail": "[]"}, {**entry, "EventBusName": "none"}])
    assert [e.get("ErrorCode") for e in out["Entries"]] == [None, None, "MalformedDetail", "ResourceNotFoundException"], out
    assert out["FailedEntryCount"] == 2, out

    out = kinesis.put_records(StreamName="clicks", Records=[{"Data": b"\xff", "PartitionKey": "filtered"}] * 500)
    assert out["FailedRecordCount"] == 0 and len(out["Records"]) == 500, out
    sequence = kinesis.put_record(StreamName="clicks", Data=b'{"n":1}', PartitionKey=name)["SequenceNumber"]
    refused(kinesis.exceptions.ResourceNotFoundException, "none", kinesis.put_record, StreamName="none", Data=b"", PartitionKey="k")

    for call, text in [
        (sns.list_subscriptions, "sns operation ListSubscriptions"),
        (kinesis.list_streams, "kinesis operation ListStreams"),
        (client("dynamodb").list_backups, "ListBackups"),
        (client("iam").list_roles, "iam operation ListRoles"),
        (client("cloudwatch").list_metrics, "ListMetrics"),
        (client("route53").list_hosted_zones, "GET /2013-04-01/hostedzone"),
        (client("scheduler").list_schedules, "GET /schedules"),
    ]:
        refused(ClientError, text, call)
    identity = client("sts").get_caller_identity()
    assert identity["Account"] == "000000000000", identity
    return {"arn": identity["Arn"], "sequence": sequence}


def manage_queues(name):
    dead = sqs.create_queue(QueueName=name + "-dead")["QueueUrl"]
    policy = '{"deadLetterTargetArn":"%s","maxReceiveCount":1}' % (ARN % ("sqs", name + "-dead"))
    settings = {"FifoQueue": "true", "ContentBasedDeduplication": "true", "VisibilityTimeout": "600", "RedrivePolicy": policy}
    queue = sqs.create_queue(QueueName=name + ".fifo", Attributes=settings, tags={"a": "1"})["QueueUrl"]
    assert sqs.create_queue(QueueName=name + ".fifo", Attributes=settings)["QueueUrl"] == queue
    refused(sqs.exceptions.QueueNameExists, "600", sqs.create_queue, QueueName=name + ".fifo", Attributes={"VisibilityTimeout": "1"})
    pages = sqs.get_paginator("list_queues").paginate(QueueNamePrefix=name, PaginationConfig={"PageSize": 1})
    assert [p["QueueUrls"] for p in pages] == [[dead], [queue]]
    sqs.tag_queue(QueueUrl=queue, Tags={"b": "2", "c": "3"})
    sqs.untag_queue(QueueUrl=queue, TagKeys=["b"])
    assert sqs.list_queue_tags(QueueUrl=queue)["Tags"] == {"a": "1", "c": "3"}
    sqs.set_queue_attributes(QueueUrl=queue, Attributes={"ReceiveMessageWaitTimeSeconds": "20"})
    want = {**settings, "ReceiveMessageWaitTimeSeconds": "20", "QueueArn": ARN % ("sqs", name + ".fifo")}
    got = sqs.get_queue_attributes(QueueUrl=queue, AttributeNames=list(want))["Attributes"]
    assert got == want, got

    ids = {sqs.send_message(QueueUrl=queue, MessageBody="x", MessageGroupId="g", MessageAttributes=ATTRIBUTES)["MessageId"] for _ in "12"}
    [message] = sqs.receive_message(QueueUrl=queue)["Messages"]
    sqs.change_message_visibility(QueueUrl=queue, ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=0)
    assert "Messages" not in sqs.receive_message(QueueUrl=queue)
    [message] = sqs.receive_message(QueueUrl=dead, WaitTimeSeconds=20, MessageAttributeNames=["All"])["Messages"]
    assert ids == {message["MessageId"]} and message["MessageAttributes"] == ATTRIBUTES, message
    sqs.delete_queue(QueueUrl=queue)
    refused(sqs.exceptions.QueueDoesNotExist, name, sqs.send_message, QueueUrl=queue, MessageBody="x")
