"""An ordinary Lambda function. The event names the function to run, and its arguments."""

import json
import urllib.request
import zlib

import boto3
from botocore.config import Config

s3 = boto3.client("s3")
BUCKETS = [b["Name"] for b in s3.list_buckets()["Buckets"]]  # Clients work during initialization.


def handler(event, context):
    return globals()[event[0]](*event[1:])


def thumbnail(key):
    from PIL import Image

    s3.download_file("photos", key, "/tmp/photo")
    with Image.open("/tmp/photo") as image:
        image.thumbnail((128, 128))
        image.save("/tmp/small.jpg")
    s3.upload_file("/tmp/small.jpg", "photos", "small.jpg")
    s3.upload_file("/tmp/photo", "photos", "original.jpg")
    return s3.head_object(Bucket="photos", Key="original.jpg")["ContentLength"]


def copy(source, target):
    body = s3.get_object(Bucket="photos", Key=source)["Body"]
    at = {"Bucket": "photos", "Key": target}
    at["UploadId"], parts = s3.create_multipart_upload(**at)["UploadId"], []
    for n, chunk in enumerate(body.iter_chunks(8 << 20), 1):
        parts.append({"PartNumber": n, "ETag": s3.upload_part(**at, PartNumber=n, Body=chunk)["ETag"]})
    s3.complete_multipart_upload(**at, MultipartUpload={"Parts": parts})


def whole(key):
    data = s3.get_object(Bucket="photos", Key=key)["Body"].read()
    s3.put_object(Bucket="photos", Key="whole", Body=data)
    return zlib.crc32(s3.get_object(Bucket="photos", Key="whole")["Body"].read())


def sign():
    def urls(client, key):
        at = {"Bucket": "photos", "Key": key}
        return {
            "put": client.generate_presigned_url("put_object", at),
            "get": client.generate_presigned_url("get_object", at),
            "post": client.generate_presigned_post(**at),
        }

    return [urls(s3, "v2 ü+.bin"), urls(boto3.client("s3", config=Config(signature_version="s3v4")), "v4 ü+.bin")]


def invoke(*event):
    return json.load(boto3.client("lambda").invoke(FunctionName="boto", Payload=json.dumps(event))["Payload"])


def send():
    sqs = boto3.client("sqs")
    sqs.send_message(QueueUrl=sqs.get_queue_url(QueueName="jobs")["QueueUrl"], MessageBody="nested")
    return BUCKETS


def fetch(url, token=""):
    try:
        return urllib.request.urlopen(urllib.request.Request(url, headers={"Authorization": "Bearer " + token})).read().decode()
    except OSError as err:
        return str(err)
