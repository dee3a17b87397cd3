"""Tags each line of output with its call's request id, for calls that share an instance."""

import os
import select
import sys
import time

from covey import current

# A Capture's shared memory: a flag that is set while the supervisor forwards, one for each
# stream that has an unfinished line, and then the length and the bytes of the tag.
SLOT = 256
_FORWARDING, _TAG = 0, 3
# The node splits lines at 16 KiB, and only the first part would have the tag.
_MAX_LINE = 16 * 1024 - SLOT
# A worker waits for the supervisor with a backoff, in seconds. Without it, the workers of a spike
# spin while the supervisor forks, and then keep it from the CPU.
_MIN_PAUSE, _MAX_PAUSE = 0.00002, 0.02


def tag(request_id):
    """Return the prefix that assigns a line to a call. See plugins/frame/DESIGN.md."""
    return f"\x1e{request_id}\x1f" if request_id and request_id.isprintable() else ""


class TaggedStream:
    """Tags what the tasks of an async function write to sys.stdout or sys.stderr."""

    def __init__(self, stream):
        self._write = stream.write
        self._open = None  # the tag of an unfinished line
        stream.write = self.write  # The module may have kept a reference to the stream.

    def write(self, text):
        """Write text on behalf of the current call."""
        if not isinstance(text, str) or not text:
            return self._write(text)
        context = current()
        prefix = tag(context.request_id) if context else ""
        start = "" if self._open == prefix else prefix if self._open is None else "\n" + prefix
        self._open = None if text.endswith("\n") else prefix
        self._write(start + text[:-1].replace("\n", "\n" + prefix) + text[-1])
        return len(text)

    def end_line(self, context):
        """End a line that the call has left unfinished."""
        if self._open and self._open == tag(context.request_id):
            self.write("\n")


def tag_streams():
    """Start tagging the standard streams, unless the function has replaced them."""
    return [TaggedStream(stream) for stream in (sys.__stdout__, sys.__stderr__) if stream is not None]


class Capture:
    """The stdout and stderr of one worker, including those of its child processes.

    The worker names its call in shared memory, and the supervisor forwards each line with that
    tag. A call that prints nothing costs one system call.
    """

    def __init__(self, slot):
        self.slot = slot
        slot[: _TAG + 1] = bytes(_TAG + 1)
        self.readers, self.writers = zip(os.pipe(), os.pipe())
        self._rest = [b"", b""]
        self._unread = None
        for fd in self.readers:
            os.set_blocking(fd, False)

    def close_writers(self):
        """Close this process's write ends."""
        for fd in self.writers:
            os.close(fd)
        self.writers = ()

    def close(self):
        """Close this process's ends of both pipes."""
        self.close_writers()
        for fd in self.readers:
            os.close(fd)

    # In the worker.

    def attach(self):
        """Send this process's output to the pipes."""
        for fd, writer in enumerate(self.writers, 1):
            os.dup2(writer, fd)
        self.close_writers()
        self._unread = select.poll()
        for fd in self.readers:
            self._unread.register(fd, select.POLLIN)

    def begin(self, request_id):
        """Assign the following output to a call."""
        prefix = tag(request_id).encode()
        if len(prefix) < SLOT - _TAG:
            self.slot[_TAG + 1 : _TAG + 1 + len(prefix)] = prefix
            self.slot[_TAG] = len(prefix)

    def end(self):
        """End any unfinished line, wait until the call's output has been forwarded, and stop assigning output to it."""
        slot = self.slot
        if self._pending() or slot[1] or slot[2]:
            self._wait()
            for fd in (1, 2):
                if slot[fd]:
                    try:
                        os.write(fd, b"\n")
                    except OSError:  # The function has closed it.
                        pass
            self._wait()
        slot[_TAG] = 0

    def _pending(self):
        ready = self._unread.poll(0)
        return ready and any(events & select.POLLIN for _, events in ready) or self.slot[_FORWARDING]

    def _wait(self):
        deadline = time.monotonic() + 1  # A child process may never stop printing.
        pause = _MIN_PAUSE
        while self._pending() and time.monotonic() < deadline:
            time.sleep(pause)
            pause = min(2 * pause, _MAX_PAUSE)

    # In the supervisor.

    def forward(self, index, final=False):
        """Forward what one pipe holds, and return False at its end."""
        slot = self.slot
        slot[_FORWARDING] = 1
        try:
            data = os.read(self.readers[index], 1 << 16)
        except BlockingIOError:
            data = None
        *lines, rest = (self._rest[index] + (data or b"")).split(b"\n")
        if rest and final or len(rest) >= _MAX_LINE:
            lines.append(rest)
            rest = b""
        self._rest[index], slot[1 + index] = rest, bool(rest)
        prefix = bytes(slot[_TAG + 1 : _TAG + 1 + slot[_TAG]])
        parts = (line[at : at + _MAX_LINE] for line in lines for at in range(0, len(line) or 1, _MAX_LINE))
        text = b"".join([prefix + part + b"\n" for part in parts])
        while text:
            text = text[os.write(1 + index, text) :]
        slot[_FORWARDING] = 0
        return data != b""
