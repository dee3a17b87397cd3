"""Uses a bucket as applications do, through AWS's own client: ENDPOINT KEY.

It fails with an exception; the test shows it.
"""

import io
import os
import sys
import urllib.request

import boto3
import botocore
from boto3.s3.transfer import TransferConfig
from botocore.config import Config
from botocore.exceptions import ClientError

endpoint, key = sys.argv[1:]


def client(**config):
    return boto3.client(
        "s3",
        endpoint_url=endpoint,
        region_name="eu-central-1",
        aws_access_key_id=key,
        aws_secret_access_key=key,
        config=Config(read_timeout=20, retries={"total_max_attempts": 1}, signature_version="s3v4", **config),
    )


def refused(code, call, **args):
    try:
        call(**args)
    except ClientError as e:
        assert e.response["Error"]["Code"] == code, e
        return
    raise AssertionError("it should have been refused with " + code)


s3 = client()
s3.create_bucket(Bucket="boto", CreateBucketConfiguration={"LocationConstraint": "eu-central-1"})
assert "boto" in [b["Name"] for b in s3.list_buckets()["Buckets"]]
s3.head_bucket(Bucket="boto")
refused("404", s3.head_bucket, Bucket="nobody")
refused("NoSuchBucket", s3.list_objects_v2, Bucket="nobody")

# Objects, with odd names, headers and conditions.
name = "a folder/ü+%&=?#'();:@$,~.txt"
put = s3.put_object(Bucket="boto", Key=name, Body=b"hello", ContentType="text/plain", CacheControl="max-age=1", Metadata={"who": "me"})
got = s3.get_object(Bucket="boto", Key=name)
assert got["Body"].read() == b"hello" and got["ETag"] == put["ETag"], got
assert got["ContentType"] == "text/plain" and got["CacheControl"] == "max-age=1" and got["Metadata"] == {"who": "me"}, got
assert s3.get_object(Bucket="boto", Key=name, Range="bytes=1-3")["Body"].read() == b"ell"
assert s3.get_object(Bucket="boto", Key=name, Range="bytes=-2")["Body"].read() == b"lo"
refused("InvalidRange", s3.get_object, Bucket="boto", Key=name, Range="bytes=9-")
refused("304", s3.get_object, Bucket="boto", Key=name, IfNoneMatch=put["ETag"])
refused("PreconditionFailed", s3.get_object, Bucket="boto", Key=name, IfMatch='"other"')
refused("NoSuchKey", s3.get_object, Bucket="boto", Key="absent")
refused("404", s3.head_object, Bucket="boto", Key="absent")
refused("BadDigest", s3.put_object, Bucket="boto", Key="x", Body=b"hello", ContentMD5="1B2M2Y8AsgTpgAmY7PhCfg==")
refused("AccessControlListNotSupported", s3.put_object, Bucket="boto", Key="x", Body=b"", ACL="public-read")
if "IfNoneMatch" in s3.meta.service_model.operation_model("PutObject").input_shape.members:
    refused("PreconditionFailed", s3.put_object, Bucket="boto", Key=name, Body=b"x", IfNoneMatch="*")
for body in [b"", b"after an empty one on the same connection"]:
    s3.put_object(Bucket="boto", Key="sum", Body=body)
for algorithm in ["CRC32", "SHA1", "SHA256"]:
    s3.put_object(Bucket="boto", Key="sum", Body=b"hello", ChecksumAlgorithm=algorithm)
    sums = s3.head_object(Bucket="boto", Key="sum", ChecksumMode="ENABLED")
    assert sums["Checksum" + algorithm], sums

# Multipart upload, download and copy.
content = os.urandom(1 << 20) * 17
s3.upload_fileobj(io.BytesIO(content), "boto", "large", Config=TransferConfig(multipart_threshold=5 << 20, multipart_chunksize=5 << 20))
back = io.BytesIO()
s3.download_fileobj("boto", "large", back)
assert back.getvalue() == content
s3.copy({"Bucket": "boto", "Key": "large"}, "boto", "copy", Config=TransferConfig(multipart_threshold=5 << 20, multipart_chunksize=5 << 20))
assert s3.head_object(Bucket="boto", Key="copy")["ContentLength"] == len(content)
s3.copy_object(CopySource={"Bucket": "boto", "Key": name}, Bucket="boto", Key="b", MetadataDirective="REPLACE", Metadata={"k": "v"})
assert s3.head_object(Bucket="boto", Key="b")["Metadata"] == {"k": "v"}

# Aborted uploads.
upload = s3.create_multipart_upload(Bucket="boto", Key="never")["UploadId"]
s3.upload_part(Bucket="boto", Key="never", UploadId=upload, PartNumber=3, Body=b"part")
assert [p["PartNumber"] for p in s3.list_parts(Bucket="boto", Key="never", UploadId=upload)["Parts"]] == [3]
assert [u["Key"] for u in s3.list_multipart_uploads(Bucket="boto")["Uploads"]] == ["never"]
s3.abort_multipart_upload(Bucket="boto", Key="never", UploadId=upload)
refused("NoSuchUpload", s3.upload_part, Bucket="boto", Key="never", UploadId=upload, PartNumber=1, Body=b"late")

# Listings, both versions, by pages.
keys = sorted([name, "sum", "large", "copy", "b"])
for operation in ["list_objects_v2", "list_objects"]:
    pages = s3.get_paginator(operation).paginate(Bucket="boto", PaginationConfig={"PageSize": 2})
    assert [o["Key"] for page in pages for o in page["Contents"]] == keys
top = s3.list_objects_v2(Bucket="boto", Delimiter="/")
assert [p["Prefix"] for p in top["CommonPrefixes"]] == ["a folder/"] and top["KeyCount"] == 5, top

# Presigned URLs.
url = s3.generate_presigned_url("get_object", Params={"Bucket": "boto", "Key": name})
assert urllib.request.urlopen(url).read() == b"hello"
url = s3.generate_presigned_url("put_object", Params={"Bucket": "boto", "Key": "by url"})
urllib.request.urlopen(urllib.request.Request(url, data=b"there", method="PUT"))
assert s3.get_object(Bucket="boto", Key="by url")["Body"].read() == b"there"

# Virtual-hosted addressing.
if "127.0.0.1" in endpoint:
    named = endpoint.replace("127.0.0.1", "localhost")
    request = urllib.request.Request(
        boto3.client(
            "s3", endpoint_url=named, region_name="x", aws_access_key_id=key, aws_secret_access_key=key,
            config=Config(signature_version="s3v4", s3={"addressing_style": "virtual"}),
        ).generate_presigned_url("get_object", Params={"Bucket": "boto", "Key": "b"})
    )
    host = request.host
    request.host = endpoint.removeprefix("http://")
    request.add_unredirected_header("Host", host)
    assert host.startswith("boto.localhost"), host
    assert urllib.request.urlopen(request).read() == b"hello"

refused("BucketNotEmpty", s3.delete_bucket, Bucket="boto")
gone = s3.delete_objects(Bucket="boto", Delete={"Objects": [{"Key": k} for k in keys + ["by url", "absent"]]})
assert len(gone["Deleted"]) == 7 and not gone.get("Errors"), gone
s3.delete_bucket(Bucket="boto")
print("boto3", boto3.__version__, "botocore", botocore.__version__)
