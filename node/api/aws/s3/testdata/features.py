"""Checks presigned URLs, forms, CORS, tags, checksums and refusals with a current boto3."""

import base64
import hashlib
import os
import re
import zlib

import boto3
import urllib3
from botocore.config import Config
from botocore.exceptions import ClientError

s3 = boto3.client("s3")
s3.create_bucket(Bucket="box")
at = {"Bucket": "box", "Key": "a b/ü+%~'(.txt"}


def refused(code, call, **args):
    try:
        call(**args)
    except ClientError as e:
        assert e.response["Error"]["Code"] == code, e
    else:
        raise AssertionError("want " + code)


def http(status, method, url, **args):
    r = urllib3.request(method, url, retries=False, timeout=120, **args)
    assert status in (r.status, None), (method, url, r.status, r.data)
    return r


for client in s3, boto3.client("s3", config=Config(signature_version="s3v4")):
    sign = client.generate_presigned_url
    put = sign("put_object", {**at, "ContentType": "text/plain", "Metadata": {"who": "me"}})
    headers = {"Content-Type": "text/plain", "x-amz-meta-who": "me"}
    http(200, "PUT", put, body=b"hi", headers=headers)
    for forged in {"Content-Type": "text/html"}, {"x-amz-meta-who": "you"}, {"x-amz-copy-source": "box/secret"}:
        http(403, "PUT", put, body=b"hi", headers=headers | forged)
    for forged in "&tagging", "&x-amz-copy-source=box/secret", "&uploadId=1&partNumber=1":
        http(403, "PUT", put + forged, body=b"hi", headers=headers)
    get = sign("get_object", {**at, "ResponseContentDisposition": 'attachment; filename="a b"'})
    r = http(200, "GET", get)
    assert (r.data, r.headers["x-amz-meta-who"], r.headers["Content-Disposition"]) == (b"hi", "me", 'attachment; filename="a b"')
    http(403, "GET", get.replace(".txt", ".doc"))
    http(403, "GET", get + "&response-content-type=text/html")
    http(200, "GET", sign("list_objects", {"Bucket": "box"}))
    upload = {**at, "UploadId": s3.create_multipart_upload(**at)["UploadId"]}
    http(200, "PUT", sign("upload_part", {**upload, "PartNumber": 1}), body=b"part")

    def post(status, content=b"12345", path="/box", expires=600, **more):
        conditions = [["content-length-range", 2, 5], ["starts-with", "$Content-Type", "image/"], ["starts-with", "$success_action_redirect", ""]]
        form = client.generate_presigned_post("box", "in/${filename}", {"Content-Type": "image/png"}, conditions, expires)
        return http(status, "POST", form["url"].replace("/box", path), fields={**form["fields"], **more, "file": ("f.png", content)})

    post(204)
    assert "key=in%2Ff.png" in post(303, success_action_redirect="https://shop.example/").headers["Location"]
    post(400, b"1")
    post(400, b"123456")
    post(400, padding="x" * 50_000)
    for forged in {"key": "out"}, {"x-amz-meta-a": "b"}, {"Content-Type": "image/png,text/html"}, {"policy": "e30="}, {"expires": -9}:
        post(403, **forged)
    post(403, path="/other")
    post(403, path="/s3/shop/box")
    got = s3.get_object(Bucket="box", Key="in/f.png")
    assert (got["Body"].read(), got["ContentType"]) == (b"12345", "image/png")
http(403, "GET", s3.generate_presigned_url("get_object", at, ExpiresIn=-9))


def preflight(status, origin, method="GET", header="x-a"):
    http(status, "OPTIONS", get, headers={"Origin": origin, "Access-Control-Request-Method": method, "Access-Control-Request-Headers": header})


rules = [{"AllowedOrigins": ["https://*.shop.example"], "AllowedMethods": ["GET"], "AllowedHeaders": ["X-*"], "MaxAgeSeconds": 5}]
s3.put_bucket_cors(Bucket="box", CORSConfiguration={"CORSRules": rules})
assert s3.get_bucket_cors(Bucket="box")["CORSRules"] == rules
preflight(200, "https://a.shop.example")
preflight(403, "https://a.shop.example", method="PUT")
preflight(403, "https://a.shop.example", header="range")
preflight(403, "https://a.shop.example.org")
assert "Access-Control-Allow-Origin" not in http(200, "GET", get, headers={"Origin": "https://other.example"}).headers
s3.delete_bucket_cors(Bucket="box")
preflight(200, "https://other.example")

# Tags, and headers that tools send out of habit.
assert "ServerSideEncryption" not in s3.put_object(**at, Body=b"x" * 9000, Tagging="a=b+c", ServerSideEncryption="AES256")
s3.copy_object(Bucket="box", Key="copy", CopySource=at, ExpectedBucketOwner="000000000000")
assert s3.get_object_tagging(Bucket="box", Key="copy")["TagSet"] == [{"Key": "a", "Value": "b c"}]
before = s3.list_objects_v2(Bucket="box")["Contents"]
s3.delete_object_tagging(**at)
assert s3.get_object_tagging(**at)["TagSet"] == [] and s3.list_objects_v2(Bucket="box")["Contents"] == before
refused("InvalidTag", s3.put_object_tagging, **at, Tagging={"TagSet": [{"Key": "a", "Value": ""}] * 2})
refused("AccessDenied", s3.get_object, **at, ExpectedBucketOwner="123456789012")
refused("InvalidRequest", s3.copy_object, **at, CopySource=at)
refused("NoSuchBucketPolicy", s3.get_bucket_policy, Bucket="box")
assert s3.get_object_acl(**at)["Grants"][0]["Permission"] == "FULL_CONTROL"

# Checksums of whole uploads, and repeated completions.
data = [os.urandom(5 << 20), b"the end"]
for algorithm, kind, digest, suffix in [
    ("CRC32", "FULL_OBJECT", zlib.crc32(b"".join(data)).to_bytes(4, "big"), ""),
    ("SHA256", "COMPOSITE", hashlib.sha256(b"".join(hashlib.sha256(d).digest() for d in data)).digest(), "-2"),
]:
    name, want, parts = "Checksum" + algorithm, base64.b64encode(digest).decode() + suffix, []
    upload = {**at, "UploadId": s3.create_multipart_upload(**at, ChecksumAlgorithm=algorithm, ChecksumType=kind)["UploadId"]}
    for n, body in enumerate(data, 1):
        part = s3.upload_part(**upload, PartNumber=n, Body=body, ChecksumAlgorithm=algorithm)
        parts.append({"PartNumber": n, "ETag": part["ETag"], name: part[name]})
    refused("BadDigest", s3.complete_multipart_upload, **upload, MultipartUpload={"Parts": parts}, **{name: part[name]})
    refused("InvalidPart", s3.complete_multipart_upload, **upload, MultipartUpload={"Parts": [{**parts[0], name: part[name]}]})
    for _ in range(2):
        assert s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts}, **{name: want})[name] == want
    refused("NoSuchUpload", s3.complete_multipart_upload, **upload, MultipartUpload={"Parts": parts[:1]})
    got = s3.get_object(**at)
    assert (got[name], got["ChecksumType"], got["Body"].read()) == (want, kind, b"".join(data))
    got = s3.get_object_attributes(**at, ObjectAttributes=["Checksum", "ObjectParts", "ObjectSize"])
    assert got["Checksum"] == {name: want.removesuffix("-2"), "ChecksumType": kind} and "ETag" not in got, got
    assert (got["ObjectParts"], got["ObjectSize"]) == ({"TotalPartsCount": 2}, len(b"".join(data))), got

# Each operation in Amazon's model is supported or refused by its name. The bucket does not
# exist, so the supported ones change nothing.
model = s3.meta.service_model
for name in model.operation_names:
    operation = model.operation_model(name)
    uri = re.sub(r"{.*?}", "absent", operation.http.get("authPath", operation.http["requestUri"]))
    if "?" in uri:
        uri += "&id=1" * ("Id" in operation.input_shape.members)
        r = http(None, operation.http["method"], s3.meta.endpoint_url + uri, headers={"Authorization": "Bearer bearer"})
        assert r.status == 501 and f"support {name}".encode() in r.data or b"NoSuchBucket<" in r.data, (name, r.data)

# Unfinished uploads go with their bucket.
boto3.resource("s3").Bucket("box").object_versions.page_size(2).delete()
assert s3.list_multipart_uploads(Bucket="box")["Uploads"]
s3.delete_bucket(Bucket="box")
s3.create_bucket(Bucket="box")
assert "Uploads" not in s3.list_multipart_uploads(Bucket="box")
