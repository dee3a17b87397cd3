"""Starts debugpy's server. A runtime imports this module under `covey run --debug`."""

import os

# The first process takes the port. The adapter that debugpy starts must not try again.
port = int(os.environ.pop("DEBUGPY_LISTEN_PORT"))
os.environ["PYDEVD_DISABLE_FILE_VALIDATION"] = "1"

import debugpy  # noqa: E402

debugpy.listen(("127.0.0.1", port))
