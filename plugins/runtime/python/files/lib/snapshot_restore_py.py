"""Registers hooks for a function with preload, under the names of AWS's library for SnapStart.

Without preload, no hook runs. A function's own copy of the library takes precedence.
"""

_before_snapshot = []
_after_restore = []


def register_before_snapshot(func, *args, **kwargs):
    """Run func once, after the import and before the first fork. The last one registered runs first."""
    _before_snapshot.append((func, args, kwargs))
    return func


def register_after_restore(func, *args, **kwargs):
    """Run func in each new worker, before its first call. The first one registered runs first."""
    _after_restore.append((func, args, kwargs))
    return func


def get_before_snapshot():
    """Return the hooks as (func, args, kwargs), in the order of registration."""
    return _before_snapshot


def get_after_restore():
    """Return the hooks as (func, args, kwargs), in the order of registration."""
    return _after_restore
