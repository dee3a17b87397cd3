"""Python imports this module when a function's program starts. The runtime calls configure."""

import os
import site
import sys
from importlib.machinery import SourceFileLoader


def configure(code, cache):
    """Read the code's bytecode from the cache, and the .pth files of its packages."""
    read = SourceFileLoader.get_data

    # sys.pycache_prefix would also hide the bytecode of the standard library.
    def get_data(self, path):
        if isinstance(path, str) and path.startswith(code + "/") and "/__pycache__/" in path:
            try:
                return read(self, cache + path.replace("/__pycache__/", "/"))
            except OSError:
                pass  # Dependencies have their bytecode beside them.
        return read(self, path)

    if cache:
        SourceFileLoader.get_data = get_data
    site.addsitedir(code + "/vendor")
    if "DEBUGPY_LISTEN_PORT" in os.environ:
        sys.path.append(code + "/.covey-debugpy")
        __import__("covey_debug")
