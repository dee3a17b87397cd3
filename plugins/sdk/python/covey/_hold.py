"""Keeps AWS's durable execution SDK from beginning a step once Covey has sent the operation "covey-hold".

From then on, the function also cannot catch the error that it does not fit its history.
The runtimes load this for durable functions only. See docs/adr/0073-repairing-executions.md.
"""

import contextlib


def install():
    """Wrap the SDK's steps. Without an SDK of the expected shape, do nothing."""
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
