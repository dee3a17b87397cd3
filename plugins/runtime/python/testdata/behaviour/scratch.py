"""Like forked, with a temporary folder that calls take to be their own."""

import tempfile

from forked import handler  # noqa: F401

folder = tempfile.mkdtemp()
