"""The function of forked.py, with each kind of descriptor that a worker can reopen."""

import atexit
import mmap
import os
import socket
import sqlite3
import tempfile

import forked

folder = tempfile.TemporaryDirectory()
with open(folder.name + "/records", "w") as file:
    file.write("0123456789")
records = os.open(file.name, os.O_RDONLY)
duplicate = os.dup(records)
again = os.open(file.name, os.O_RDONLY)
mapped = mmap.mmap(again, 0, access=mmap.ACCESS_READ)
os.remove(file.name)
os.read(records, 2)

writer = sqlite3.connect(folder.name + "/db")
writer.executescript("CREATE TABLE birds AS SELECT 'quail'")
writer.close()
database = sqlite3.connect(f"file:{folder.name}/db?mode=ro", uri=True)

log = open(folder.name + "/log", "a")
log.write("import")
atexit.register(lambda: print("log:", open(log.name).read()))

output = os.dup(1)
null = open(os.devnull, "w")
metrics = socket.socket(type=socket.SOCK_DGRAM)
metrics.connect(("127.0.0.1", 9))

garbage = [tempfile.TemporaryFile()]
garbage.append(garbage)
del garbage


def handler(event, context):
    report = forked.handler(event, context)
    read = os.read(records, 2), os.read(duplicate, 2), os.read(again, 2), mapped[8:]
    assert read == (b"23", b"45", b"01", b"89"), read
    assert database.execute("SELECT * FROM birds").fetchall() == [("quail",)]
    assert metrics.getpeername() == ("127.0.0.1", 9)
    print(" call", end="", file=log, flush=True)
    print("nothing", file=null, flush=True)
    os.write(output, b"through a dup\n")
    report["Own"] = [str(metrics.getsockname())]
    return report
