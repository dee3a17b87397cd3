import json
import os

import boto3


def check(event, context):
    user = event["queryStringParameters"]["user"]
    effect = "Deny" if user == "mallory" else "Allow"
    statement = {"Action": "execute-api:Invoke", "Effect": effect, "Resource": event["methodArn"]}
    return {"principalId": user, "policyDocument": {"Statement": [statement]}}


def say(event, context):
    request = event["requestContext"]
    api = boto3.client("apigatewaymanagementapi", endpoint_url=f"https://{request['domainName']}/{request['stage']}")
    clients = boto3.resource("dynamodb").Table(os.environ["TABLE"]).scan()["Items"]
    line = f"{request['authorizer']['principalId']} to {len(clients)}: {json.loads(event['body'])['text']}"
    for client in clients:
        try:
            api.post_to_connection(ConnectionId=client["id"], Data=line)
        except api.exceptions.GoneException:
            pass
    return {"statusCode": 200, "body": "this route has no response"}


def whisper(event, context):
    api = boto3.client("apigatewaymanagementapi", endpoint_url=os.environ["ENDPOINT"])
    try:
        api.post_to_connection(ConnectionId=event["requestContext"]["connectionId"], Data="psst")
    except api.exceptions.ForbiddenException:
        return {"statusCode": 200, "body": event["requestContext"]["routeKey"] + " may not push"}
