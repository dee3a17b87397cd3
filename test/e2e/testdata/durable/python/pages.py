"""Calls a function for each of eight pages, and fails if one does. ../nodejs/pages.js does the same."""

from aws_durable_execution_sdk_python import durable_execution
from aws_durable_execution_sdk_python.config import MapConfig, NestingType


@durable_execution
def handler(event, context):
    def page(c, n, *_):
        return c.invoke(event["callee"], {"name": event["name"], "n": n}, name=f"page-{n}")

    pages = context.map(list(range(8)), page, name="pages", config=MapConfig(nesting_type=NestingType[event["nesting"]]))
    pages.throw_if_error()
    return len(pages.get_results())
