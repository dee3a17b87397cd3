#!/usr/bin/python3 -u
"""A function written as a go-plugin gRPC plugin, with nothing but grpcio and function.proto.

    covey deploy plugins/examples/grpc-plugin-python
    covey invoke python-greeter -d '{"name":"quail"}'

With "save" in the payload, it also writes the greeting to an item such as "table/cards/quail".
"""

import json
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import cache

import grpc

import function_pb2 as pb
import function_pb2_grpc as rpc

# gRPC's default of 4 MiB is below the node's own limit.
OPTIONS = [("grpc.max_receive_message_length", -1)]


@cache
def platform(address):
    """Return the process's one client for queues, tables, buckets and other functions."""
    return rpc.PlatformServiceStub(grpc.insecure_channel(address, OPTIONS))


def log(level, message, **fields):
    """Write a line in hclog's JSON format."""
    sys.stderr.write(json.dumps({"@level": level, "@message": message, **fields}) + "\n")


class Greeter(rpc.FunctionServiceServicer):
    def Invoke(self, request, context):
        try:
            event = json.loads(request.payload or "{}")
        except ValueError as err:
            return pb.InvokeResponse(error=pb.Error(type="InvalidInput", message=str(err)))
        name = event.get("name", "world")
        log("info", "greeting a visitor", name=name, request_id=request.request_id)
        greeting = f"Hello, {name}!".encode()
        if "save" in event:
            put = pb.CallRequest(operation="put", target=event["save"], payload=greeting, request_id=request.request_id)
            result = platform(request.platform_address).Call(put, timeout=context.time_remaining())
            if result.HasField("error"):
                return pb.InvokeResponse(error=result.error)
        return pb.InvokeResponse(payload=greeting, content_type="text/plain; charset=utf-8")


def main():
    if os.environ.get("COVEY_PLUGIN") != "1":
        sys.exit("This binary is a plugin. Start it with `covey run` or `covey deploy`.")
    socket = os.path.join(os.environ["PLUGIN_UNIX_SOCKET_DIR"], "plugin.sock")
    server = grpc.server(ThreadPoolExecutor(max_workers=64), options=OPTIONS)
    rpc.add_FunctionServiceServicer_to_server(Greeter(), server)
    server.add_insecure_port("unix:" + socket)
    server.start()
    print(f"1|1|unix|{socket}|grpc", flush=True)
    server.wait_for_termination()


if __name__ == "__main__":
    main()
