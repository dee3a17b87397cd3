"""A module in a namespace package."""


def handler(event, context):
    return {"name": __name__}
