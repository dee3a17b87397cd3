"""Like forked, with a child process that a fork could not wait for."""

import atexit
import subprocess

from forked import handler  # noqa: F401

child = subprocess.Popen(["sleep", "60"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
atexit.register(child.kill)
