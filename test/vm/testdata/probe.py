import socket
import time


def handler(event, context):
    if "take" in event:
        return len(b"x" * (event["take"] << 20)) >> 20
    if "reach" in event:
        with socket.create_connection((event["reach"], 22), 60) as server:
            return server.recv(3).decode()
    if "read" in event:
        return open(event["read"]).read().strip()
    if "sleep" in event:
        print("asleep", flush=True)
        time.sleep(event["sleep"])
    return "hello"
