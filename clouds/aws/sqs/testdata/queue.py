"""Uses a queue as applications do, through AWS's own client: ENDPOINT KEY.

It fails with an exception; the test shows it.
"""

import sys

import boto3
import botocore
from botocore.config import Config
from botocore.exceptions import ClientError

endpoint, key = sys.argv[1:]
sqs = boto3.client(
    "sqs",
    endpoint_url=endpoint,
    region_name="eu-central-1",
    aws_access_key_id=key,
    aws_secret_access_key=key,
    config=Config(read_timeout=30, retries={"total_max_attempts": 1}),
)


def refused(code, call, **args):
    try:
        call(**args)
    except ClientError as e:
        assert e.response["Error"]["Code"] == code, e
        return
    raise AssertionError("it should have been refused with " + code)


queue = sqs.get_queue_url(QueueName="orders")["QueueUrl"]
assert sqs.list_queues(QueueNamePrefix="ord")["QueueUrls"] == [queue]
refused("AWS.SimpleQueueService.NonExistentQueue", sqs.get_queue_url, QueueName="nothing")

# Send and receive one message.
attributes = {
    "kind": {"DataType": "String", "StringValue": "order"},
    "n": {"DataType": "Number", "StringValue": "7"},
    "raw": {"DataType": "Binary", "BinaryValue": b"\x00\xff"},
}
sent = sqs.send_message(QueueUrl=queue, MessageBody="hello <ü>&", MessageAttributes=attributes)
got = sqs.receive_message(QueueUrl=queue, AttributeNames=["All"], MessageAttributeNames=["All"], WaitTimeSeconds=5)["Messages"]
assert len(got) == 1 and got[0]["Body"] == "hello <ü>&" and got[0]["MessageId"] == sent["MessageId"], got
assert got[0]["MessageAttributes"] == attributes, got
assert got[0]["Attributes"]["ApproximateReceiveCount"] == "1", got
assert got[0]["MD5OfMessageAttributes"] == sent["MD5OfMessageAttributes"], got
assert not sqs.receive_message(QueueUrl=queue).get("Messages")

# Return it, receive it again, extend its lease and delete it.
sqs.change_message_visibility(QueueUrl=queue, ReceiptHandle=got[0]["ReceiptHandle"], VisibilityTimeout=0)
again = sqs.receive_message(QueueUrl=queue, AttributeNames=["ApproximateReceiveCount"], WaitTimeSeconds=5)["Messages"][0]
assert again["Attributes"] == {"ApproximateReceiveCount": "2"} and "MessageAttributes" not in again, again
sqs.change_message_visibility(QueueUrl=queue, ReceiptHandle=again["ReceiptHandle"], VisibilityTimeout=60)
sqs.delete_message(QueueUrl=queue, ReceiptHandle=again["ReceiptHandle"])
sqs.delete_message(QueueUrl=queue, ReceiptHandle=again["ReceiptHandle"])
refused("ReceiptHandleIsInvalid", sqs.delete_message, QueueUrl=queue, ReceiptHandle="nonsense")

# Batches.
entries = [{"Id": str(i), "MessageBody": "m%d" % i} for i in range(10)]
out = sqs.send_message_batch(QueueUrl=queue, Entries=entries)
assert [e["Id"] for e in out["Successful"]] == [e["Id"] for e in entries] and not out.get("Failed"), out
counts = sqs.get_queue_attributes(QueueUrl=queue, AttributeNames=["ApproximateNumberOfMessages", "QueueArn"])["Attributes"]
assert counts["ApproximateNumberOfMessages"] == "10" and counts["QueueArn"].endswith(":orders"), counts
some = sqs.receive_message(QueueUrl=queue, MaxNumberOfMessages=10, WaitTimeSeconds=5)["Messages"]
some = [{"Id": m["MessageId"], "ReceiptHandle": m["ReceiptHandle"]} for m in some]
out = sqs.delete_message_batch(QueueUrl=queue, Entries=some + [{"Id": "bad", "ReceiptHandle": "nonsense"}] if len(some) < 10 else some)
assert len(out["Successful"]) == len(some), out
refused("AWS.SimpleQueueService.BatchEntryIdsNotDistinct", sqs.send_message_batch, QueueUrl=queue, Entries=[entries[0], entries[0]])
sqs.purge_queue(QueueUrl=queue)
print("boto3", boto3.__version__, "botocore", botocore.__version__)
