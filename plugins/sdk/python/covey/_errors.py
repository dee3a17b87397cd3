"""Errors whose type is preserved across processes."""


class Error(Exception):
    """An error with a type that callers can branch on.

    A handler raises one to fail its call. invoke raises one when the called function fails.
    """

    ids: "list[str | None] | tuple[()]" = ()
    """If submit_all has raised it, the id of each call that is stored, or None."""
    retry_id: "str | None" = None
    """If submit has raised it and the call may have been stored, what to pass to submit for a safe repetition."""

    def __init__(self, type, message="", *, final=False, retry_after=0.0, stack="", platform=False, unhandled=False):
        super().__init__(type, message)
        self.type = type
        """A short stable name such as "NotFound"."""
        self.message = message
        """A human-readable description."""
        self.final = final
        """True if a retry cannot help. An event or an asynchronous call then fails at once."""
        self.retry_after = retry_after
        """The seconds until the next attempt, up to a day, or zero for the usual backoff. Such a wait uses no attempt, unless the trigger sets attempts."""
        self.stack = stack
        """The called function's stack trace, if available."""
        if stack:  # Python 3.11 and later print this below the caller's own traceback.
            self.__notes__ = [f"In the called function:\n{stack}"]
        self.platform = platform
        """True if Covey failed rather than the function. Ignored in a handler's error."""
        self.unhandled = unhandled
        """True if the function failed with an unexpected exception or panic."""

    def __str__(self):
        return f"{self.type}: {self.message}"

    def __reduce__(self):  # The subclasses take other arguments than they pass on.
        return _restore, (type(self), self.args), vars(self)


def _restore(cls, args):
    return cls.__new__(cls, *args)


class NotStarted(Error):
    """The host call had no effect and is safe to retry."""

    def __init__(self, type, message="", *, retry_after=0.0):
        super().__init__(type, message, platform=True)
        self.retry_after = retry_after
        """The suggested retry delay in seconds, or zero."""


class NotFound(Error):
    """There is no such function or source."""

    def __init__(self, message="not found"):
        super().__init__("NotFound", message, platform=True)


class Conflict(Error):
    """The item's revision does not match the one passed to put or delete."""

    def __init__(self, message="the item was modified concurrently"):
        super().__init__("Conflict", message, platform=True)


class Cancelled(Error):
    """The call was cancelled or timed out."""

    def __init__(self, message="the call was cancelled"):
        super().__init__("Cancelled", message)


class Timeout(Error):
    """The timeout that was passed to invoke or wait has ended. The call may run on."""

    def __init__(self, message="the timeout has ended"):
        super().__init__("Timeout", message, platform=True)


class Interrupted(KeyboardInterrupt):
    """Raised in a plain handler whose call has timed out or was cancelled. Like Ctrl-C, it passes `except Exception`."""


def function_error(error: dict, *, final: bool = False, unhandled: bool = False) -> Error:
    """Convert a function's error from the API's JSON."""
    stack = "\n".join(error.get("stackTrace") or ())
    return Error(error.get("errorType", ""), error.get("errorMessage", ""), stack=stack, final=final, unhandled=unhandled)


def status_error(status: int, body: bytes) -> Error:
    """Keep a caller from taking the body of an error status for a result."""
    return Error(f"HTTP{status}", body[: 8 << 10].decode(errors="replace"))
