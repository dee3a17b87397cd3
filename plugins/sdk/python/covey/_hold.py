"""Keeps AWS's durable execution SDK from beginning a step once Covey has sent the operation "covey-hold".

From then on, the function also cannot catch the error that it does not fit its history.
It also ends the waits of the SDK's checkpoint thread, which are long beside a local commit.
The runtimes load this for durable functions only. See events/durable/DESIGN.md.
"""

import contextlib


def install():
    """Wrap the SDK's steps. Without an SDK of the expected shape, do nothing."""
    with contextlib.suppress(ImportError, AttributeError, TypeError):
        _end_waits()
    try:
        from aws_durable_execution_sdk_python.exceptions import SuspendExecution
        from aws_durable_execution_sdk_python.operation.step import StepOperationExecutor
        from aws_durable_execution_sdk_python.operation.wait_for_condition import WaitForConditionOperationExecutor

        for executor in (StepOperationExecutor, WaitForConditionOperationExecutor):
            executor.process = _guarded(executor.process, SuspendExecution)

        from aws_durable_execution_sdk_python.context import DurableContext
        from aws_durable_execution_sdk_python.exceptions import BackgroundThreadError, NonDeterministicExecutionError

        DurableContext._replay_aware = _strict(DurableContext._replay_aware, NonDeterministicExecutionError, BackgroundThreadError)
    except (ImportError, AttributeError):
        pass


def _end_waits():
    from aws_durable_execution_sdk_python import state

    # A batch for which a step waits would stay open for another millisecond. With 0, it would not even take what is queued.
    state._BLOCKED_CALLER_WAIT_SECONDS = min(state._BLOCKED_CALLER_WAIT_SECONDS, 1e-9)
    stop, wake = state.ExecutionState.stop_checkpointing, state._Signal.REFRESH_WAKE

    def stop_and_wake(self, *args, **kwargs):
        """An invocation's end waits for the thread, which would notice the stop only after its poll of 100 ms."""
        result = stop(self, *args, **kwargs)
        with contextlib.suppress(AttributeError):
            self._checkpoint_queue.put(wake)
        return result

    state.ExecutionState.stop_checkpointing = stop_and_wake


def _guarded(process, suspension):
    def guarded(step):
        operations = _operations(step)
        if "covey-hold" in operations and step.operation_identifier.operation_id not in operations:
            raise suspension("Covey has asked this invocation to end")
        return process(step)

    return guarded


def _strict(scope, mismatch, fatal):
    """Turn a mismatch into an error that passes `except Exception`, where code would undo a healthy order."""

    @contextlib.contextmanager
    def strict(context, *args, **kwargs):
        try:
            with scope(context, *args, **kwargs) as value:
                yield value
        except mismatch as error:
            if "covey-hold" in _operations(context):
                raise fatal(str(error), error) from None
            raise

    return strict


def _operations(owner):
    # The public property copies all operations.
    return getattr(getattr(owner, "state", None), "_operations", ())
