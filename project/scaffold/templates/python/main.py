"""A Covey function. Printed output goes to its log."""


def handler(event, context):
    """Return a greeting. The event and the return value are JSON."""
    name = event.get("name")
    if not name:
        raise ValueError("the event has no name")
    print("greeting", name)
    return {"greeting": f"Hello, {name}!"}
