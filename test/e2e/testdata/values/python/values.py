"""Python's part of TestIntegrationValuesArriveAsSent. As a program, it is the client outside a function."""

import json
import sys

import covey


def make(kind, text):
    if kind == "text":
        return text
    if kind == "bytes":
        return bytes.fromhex(text)
    return {"set": {"roles": {"admin"}}, "map": {1: "a"}, "nan": [float("nan")], "nested": [b"a"]}.get(kind) or json.loads(text)


def describe(value):
    if isinstance(value, bytes):
        return "bytes " + value.hex()
    return "text " + value if isinstance(value, str) else "json " + json.dumps(value, separators=(",", ":"), ensure_ascii=False)


def describe_event(event, context):
    return [describe(event)]


def echo(event, context):
    return event


def send(way, target, kind, text):
    if way == "get":
        found = getattr(covey, kind)(target).get("absent")
        return "nothing" if found is None else "something"
    value = make(kind, text)
    if way == "item":
        covey.table("notes").put(target, value)
        item = covey.table("notes").get(target)
        return describe(item.text() if kind == "text" else bytes(item) if kind == "bytes" else item.json())
    if way == "invoke":
        reply = covey.invoke(target, value)
    else:
        reply = covey.wait(covey.submit(target, value) if way == "submit" else covey.submit_all(target, [value, value])[1])
    if target.endswith("-describe"):
        return reply.json()[0]
    media = reply.content_type.partition(";")[0]
    return describe(reply.json() if media == "application/json" else reply.text() if media == "text/plain" else bytes(reply))


def attempt(step):
    try:
        return send(**step)
    except (TypeError, ValueError, covey.Error) as err:
        return f"error {getattr(err, 'type', 'in the client')}: {err}"


def client(steps, context):
    return [attempt(step) for step in steps]


if __name__ == "__main__":
    print(json.dumps(client(json.load(sys.stdin), None)))
