from aws_durable_execution_sdk_python import durable_execution
from work import work


@durable_execution
def handler(event, context):
    size = len(event["text"])
    for i in range(event["steps"]):
        size = context.step(lambda _, size=size: work(event, size + 1), name=f"add-{i + 1}")
    return {"size": size}
