"""Charges an order once, with Powertools' idempotency. It then runs until the test approves it."""

import boto3
from aws_lambda_powertools.utilities.idempotency import DynamoDBPersistenceLayer, idempotent

charges = boto3.resource("dynamodb").Table("charges")
approvals = boto3.resource("sqs").get_queue_by_name(QueueName="approvals")


@idempotent(persistence_store=DynamoDBPersistenceLayer(table_name="idempotency"))
def handler(event, context):
    charged = charges.update_item(
        Key={"id": "all"}, UpdateExpression="ADD charges :one", ExpressionAttributeValues={":one": 1}, ReturnValues="ALL_NEW"
    )
    for _ in range(12):
        for approval in approvals.receive_messages(WaitTimeSeconds=20):
            approval.delete()
            return f"charge {charged['Attributes']['charges']}"
    raise TimeoutError("no approval")
