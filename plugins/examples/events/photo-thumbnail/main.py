"""Creates a thumbnail for each uploaded photo by calling plugins/examples/thumbnail."""

import covey


def handler(event, context):
    key = event["object"]["key"]
    if covey.bucket("photos").get(key, length=0) is None:
        return {"gone": key}  # Deleted after the upload.
    small = covey.invoke("thumbnail", {"bucket": "photos", "key": key})
    covey.bucket("thumbnails").put(key, bytes(small), content_type="image/jpeg")
    return {"key": key, "bytes": len(small)}
