"""Like forked, with a socket that workers must not share."""

import socket

from forked import handler  # noqa: F401

connection = socket.socket()
