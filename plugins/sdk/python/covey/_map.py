"""covey.map, which runs the command `covey map`."""

import base64
import json
import os
import signal
import subprocess
import sys
import tempfile
import threading

from ._errors import Error
from ._host import plain
from ._settings import NO_CLUSTER, NotConfigured


def map(name, inputs, *, batch=None, resume=None, retry=None, return_exceptions=False, progress=None, flags=()):
    """Calls a function for each input across a cluster, and yields the results in the order of the inputs.

    It is for scripts and notebooks, and needs the command `covey` on the PATH, or in the variable COVEY_BIN.
    The flags must name the cluster, or else COVEY_CONTEXT, COVEY_ADDR or COVEY_DATA_DIR.
    The run begins with the iteration, and closing the generator cancels its calls.

    inputs is an iterable of values that JSON can encode. It may also be a pathlib.Path, or a list of them:
    each file at or below those is then an input. A result is a JSON value, a str or bytes, as its content type says.
    Without a type, as from a program or a handler that returns bytes, it is the first of these that fits.

    A failed input raises covey.Error in its turn, which ends the run. With return_exceptions, the error is
    yielded instead. A run that cannot go on raises covey.Error with platform set.

    batch, resume and retry are the command's flags, and flags has any others, such as ["--context", "lab"].
    The progress bar goes to sys.stderr, by default only in a terminal or a notebook.
    """
    if isinstance(inputs, (str, bytes, dict)):
        raise TypeError(f"inputs is one {type(inputs).__name__}; pass a list of inputs, or a pathlib.Path for files")
    command = [os.environ.get("COVEY_BIN") or "covey", "map", "-o", "json", *flags]
    if not _names_a_cluster(command):
        raise NotConfigured(NO_CLUSTER)
    for flag, value in ("batch", batch), ("resume", resume), ("retry", retry):
        if value is not None:
            command.append(f"--{flag}={value}")
    if progress is None:
        progress = sys.stderr.isatty() or "ipykernel" in sys.modules
    with _Run([*command, "--", name], inputs, progress) as run:
        for text in run.process.stdout:
            if not text.endswith(b"\n"):  # the command was killed
                break
            line = json.loads(text)
            if line["status"] == "succeeded":
                yield _result_of(line)
            elif return_exceptions:
                yield _error_of(line)
            else:
                raise _error_of(line)
        run.check()


def _names_a_cluster(command: "list[str]") -> bool:
    """Without a name, the command would take the current context of `covey login`."""
    in_flags = any(str(flag).partition("=")[0] in ("--context", "--addr", "--data-dir") for flag in command)
    return in_flags or any(os.environ.get(name) for name in ("COVEY_CONTEXT", "COVEY_ADDR", "COVEY_DATA_DIR"))


def _result_of(line):
    if "base64" not in line:
        return next(line[field] for field in ("result", "text", "output") if field in line)
    data = base64.b64decode(line["base64"])
    kind = line.get("content_type", "").partition(";")[0]
    try:  # the command does not look into a large result
        if kind.startswith("text/"):
            return data.decode()
        if not kind or kind.endswith(("/json", "+json")):
            data = data.decode()
            return json.loads(data)
    except ValueError:
        pass
    return data


def _error_of(line):
    kind = line.get("error_type", "")
    message = line["error"].removeprefix("function error: ").removeprefix(f"{kind}: ")
    where = line.get("file") or f"input {line['line'] - 1}"
    return Error(kind or "Failed", f"{message} ({where})")


class _Run:
    """The command's process, with a thread that feeds it and one that relays what it says."""

    def __init__(self, command, inputs, progress):
        self.failure = None  # of the feeder
        self.ending = []  # the command's summary and last words
        stdin, paths, unread = _source_of(inputs)
        # The command draws its bar only on a terminal, and a notebook has none.
        ours, theirs = os.openpty()
        try:
            # In a session of its own, it gets one interrupt from us, and none from the terminal.
            self.process = subprocess.Popen([*command, *paths], stdin=stdin, stdout=subprocess.PIPE, stderr=theirs, start_new_session=True)
        except OSError as e:
            os.close(ours)
            raise Error("NoCommand", f"cannot run {command[0]}: {e.strerror}; put covey on the PATH, or set COVEY_BIN", platform=True) from None
        finally:
            os.close(theirs)
            if hasattr(stdin, "close"):
                stdin.close()
        self.relay = threading.Thread(target=self._relay, args=(ours, progress), daemon=True)
        self.relay.start()
        if unread is not None:  # nothing waits for this thread, because an iterator cannot be interrupted
            threading.Thread(target=self._feed, args=(unread,), daemon=True).start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.send_signal(signal.SIGINT)
        self.process.stdout.close()
        self.process.wait()
        self.relay.join()

    def check(self):
        """Waits for the command, and raises unless every input has had its outcome."""
        code = self.process.wait()
        self.relay.join()
        if self.failure:
            raise self.failure
        complete = bool(self.ending) and self.ending[0].startswith('{"run":') and json.loads(self.ending[0])["complete"]
        if code != 0 and not (code == 8 and complete):
            said = " ".join(line.removeprefix("covey: ") for line in self.ending if not line.startswith(('{"run":', "Try '")))
            raise Error("RunFailed", said or f"covey map has exited with {code}", platform=True)

    def _feed(self, inputs):
        try:
            with self.process.stdin as pipe:
                try:
                    for value in inputs:
                        pipe.write(_line_of(value))
                        pipe.flush()
                except BrokenPipeError:
                    raise
                except BaseException as e:  # the inputs so far get their results first
                    self.failure = e
        except BrokenPipeError:  # the run has ended
            pass

    def _relay(self, terminal, progress):
        clear, width, rest = b"\r\x1b[K", 0, b""
        try:
            while chunk := os.read(terminal, 1 << 16):
                *lines, rest = (rest + chunk).split(b"\r\n")
                text = ""
                for line in (line.rpartition(clear)[2].decode(errors="replace") for line in lines):
                    if self.ending or line.startswith(('{"run":', "covey: ")):
                        self.ending.append(line)
                    elif not line.startswith("to continue this run"):
                        text += line.ljust(width) + "\n"
                if clear in rest:
                    rest = clear + rest.rpartition(clear)[2]
                    bar = rest.removeprefix(clear).decode(errors="replace")
                    if progress and bar and not self.ending:
                        text += bar.ljust(width) + "\r"
                        width = max(width, len(bar))
                sys.stderr.write(text)
                sys.stderr.flush()
        except OSError:  # this is how Linux ends a terminal
            pass
        finally:
            os.close(terminal)
            sys.stderr.write(" " * width + "\r" if width else "")


def _source_of(inputs):
    """Returns the command's standard input, its PATHs, and the inputs that are yet to be written to it."""
    if isinstance(inputs, os.PathLike):
        inputs = [inputs]
    if not hasattr(inputs, "__len__"):
        return subprocess.PIPE, [], inputs
    if len(inputs) and all(isinstance(path, os.PathLike) for path in inputs):
        return subprocess.DEVNULL, [os.fspath(path) for path in inputs], None
    file = tempfile.TemporaryFile()  # the command can count the lines of a file
    file.writelines(_line_of(value) for value in inputs)
    file.seek(0)
    return file, [], None


def _line_of(value):
    return json.dumps(value, allow_nan=False, separators=(",", ":"), default=_plain).encode() + b"\n"


def _plain(value):
    try:
        return plain(value)
    except TypeError:
        raise TypeError(f"an input has a {type(value).__name__}, which JSON cannot encode; to map files, pass a list of only pathlib.Path") from None
