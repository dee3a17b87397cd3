"""Handles changes with Powertools' batch processor, and notes each batch in the table seen."""

import boto3
from aws_lambda_powertools.utilities.batch import BatchProcessor, EventType, process_partial_response

processor = BatchProcessor(event_type=EventType.DynamoDBStreams)
seen = boto3.resource("dynamodb").Table("seen")


def handler(event, context):
    batch = []

    def handle(record):
        change = record.dynamodb
        note = {
            "name": record.event_name.name, "view": change.stream_view_type.name, "identity": record.user_identity,
            "keys": change.keys, "old": change.old_image or None, "new": change.new_image or None,
            "sequence": int(change.sequence_number), "failed": False,
        }
        batch.append(note)
        if change.new_image.get("failOnce") and is_first_attempt(record):
            note["failed"] = True
            raise RuntimeError("the first attempt fails")

    response = process_partial_response(event=event, record_handler=handle, processor=processor, context=context)
    seen.update_item(
        Key={"id": event["Records"][0]["eventSourceARN"].split("/")[1]},
        UpdateExpression="SET batches = list_append(if_not_exists(batches, :none), :batch)",
        ExpressionAttributeValues={":none": [], ":batch": [batch]},
    )
    return response


def is_first_attempt(record):
    return "Attributes" not in seen.put_item(Item={"id": record.event_id}, ReturnValues="ALL_OLD")
