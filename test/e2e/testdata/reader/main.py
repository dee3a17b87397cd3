"""A function that tries every operation of the AWS APIs, and reports which ones Covey allows."""

import base64
import json

import boto3
from botocore import xform_name
from botocore.exceptions import ClientError

QUEUE = "/000000000000/jobs"
VALUES = {
    "QueueUrl": QUEUE, "QueueName": "jobs", "FunctionName": "other", "UploadId": "01ARZ3NDEKTSV4RRFFQ69G5FAV",
    "CopySource": "photos/in/1", "AllowedMethods": ["GET"], "Key": "in/1", "ObjectAttributes": ["ETag"],
    "ShardIterator": base64.urlsafe_b64encode(b"default clicks 0 0").decode().rstrip("="), "ConnectionId": "node.random.other",
}
OPTIONAL = {"TopicArn": "news", "StreamName": "clicks"}


def example(shape, name, values):
    """Returns an input that has the required members."""
    if name in values:
        return values[name]
    if shape.type_name == "structure":
        return {m: example(s, m, values) for m, s in shape.members.items() if m in shape.required_members or m in OPTIONAL}
    if shape.type_name == "list":
        return [example(shape.member, "", values)]
    return {"map": {"a": "b"}, "integer": 1, "blob": b"x"}.get(shape.type_name, "x")


def outcome(call, **args):
    try:
        out = call(**args)
    except ClientError as e:
        return "denied" if e.response["Error"]["Code"].startswith(("AccessDenied", "Authorization", "Forbidden", "403")) else "allowed"
    if [e["Code"] for e in out.get("Errors", [])] == ["AccessDenied"]:
        return "denied"
    return "allowed " + json.dumps([b["Name"] for b in out.get("Buckets", [])] + out.get("QueueUrls", []))


def handler(event, context):
    s3, results = boto3.client("s3"), {}
    for service, operations in event.items():
        client = boto3.client(service)
        for name in operations:
            shape = client.meta.service_model.operation_model(name).input_shape
            for place, values in {"": {"Bucket": "photos"}, " elsewhere": {"Bucket": "private"}}.items():
                args = example(shape, "", {**VALUES, **OPTIONAL, **values}) if shape else {}
                if place == "" or "Bucket" in args:
                    results[name + place] = outcome(getattr(client, xform_name(name)), **args)
    results["GetObject beside the prefix"] = outcome(s3.get_object, Bucket="photos", Key="out")
    results["ListObjectsV2 with the prefix"] = outcome(s3.list_objects_v2, Bucket="photos", Prefix="in/")
    for method in "GET", "PUT":
        url = s3.generate_presigned_url(method.lower() + "_object", Params={"Bucket": "photos", "Key": "in/1"})
        results["presigned " + method] = url
    results["PostObject"] = json.dumps(s3.generate_presigned_post("photos", "in/2"))
    return results
