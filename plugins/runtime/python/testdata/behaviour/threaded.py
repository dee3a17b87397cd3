"""Like forked, with a thread that a fork would lose."""

import threading
import time

from forked import handler  # noqa: F401

threading.Thread(target=time.sleep, args=[3600], daemon=True).start()
