"""A function whose import leaves boto3 connected."""

import os
import site

site.main()  # The packages are the machine's.

import boto3

import forked

client = boto3.client("dynamodb", "us-east-1", endpoint_url=os.environ["AWS_ENDPOINT_URL"], aws_access_key_id="a", aws_secret_access_key="b")


def connection():
    """Return the address from which the server sees a request arrive."""
    return client.list_tables()["TableNames"][0]


AT_IMPORT = connection()


def handler(event, context):
    forked.handler(event, context)
    own = connection()
    assert own != AT_IMPORT and own == connection()
    return {"Own": [own]}
