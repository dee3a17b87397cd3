"""Accepts a note, or lists them all."""

import covey


def handler(event, context):
    if context.attributes.get("http-method") == "GET":
        return [item.json() for item in covey.table("notes").list()]
    if not isinstance(event, dict) or not isinstance(event.get("text"), str):
        context.set_status(400)
        return {"error": "a note needs a text"}
    covey.queue("notes").send({"id": context.request_id, "text": event["text"]})
    context.set_status(202)
    return {"id": context.request_id}
