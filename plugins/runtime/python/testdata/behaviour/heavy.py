"""Like forked, with a module that needs much memory."""

from forked import handler  # noqa: F401

model = b"x" * (32 << 20)
