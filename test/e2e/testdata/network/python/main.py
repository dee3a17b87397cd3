import grp
import os
import pwd
import socket
import urllib.request

held = []


def handler(event, context):
    op, to = event["op"], event["to"]
    if op == "postgres":
        import psycopg2
        cursor = psycopg2.connect("postgres://postgres:postgres@" + to).cursor()
        cursor.execute("select 'qu' || 'ail'")
        return cursor.fetchone()[0]
    if op == "redis":
        import redis
        return redis.from_url("redis://" + to).echo("quail").decode()
    if op == "https":
        return urllib.request.urlopen("https://" + to).read().decode()
    if op == "connect":
        held.append(socket.create_connection(to.rsplit(":", 1)))
    if op == "read":
        held[-1].recv(1)
    if op == "machine":
        assert pwd.getpwuid(os.getuid()).pw_dir == os.environ["HOME"]
        assert grp.getgrgid(os.getgid()).gr_name == os.environ["USER"]
        with socket.create_server(("", int(to or 0))) as own:
            socket.create_connection((socket.gethostname(), own.getsockname()[1])).close()
        for device in "/dev/stdout", "/dev/stderr", "/dev/console":
            with open(device, "w") as f:
                print("written to", device, file=f)
    return "quail"
