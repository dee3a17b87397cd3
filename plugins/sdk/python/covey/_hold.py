"""Keeps AWS's durable execution SDK from beginning a step once Covey has sent the operation "covey-hold".

The runtimes load this for durable functions only. See docs/adr/0073-repairing-executions.md.
"""


def install():
    """Wrap the SDK's steps. Without an SDK of the expected shape, do nothing."""
    try:
        from aws_durable_execution_sdk_python.exceptions import SuspendExecution
        from aws_durable_execution_sdk_python.operation.step import StepOperationExecutor
        from aws_durable_execution_sdk_python.operation.wait_for_condition import WaitForConditionOperationExecutor

        for executor in (StepOperationExecutor, WaitForConditionOperationExecutor):
            executor.process = _guarded(executor.process, SuspendExecution)
    except (ImportError, AttributeError):
        pass


def _guarded(process, suspension):
    def guarded(step):
        # The public property copies all operations.
        operations = getattr(getattr(step, "state", None), "_operations", ())
        if "covey-hold" in operations and step.operation_identifier.operation_id not in operations:
            raise suspension("Covey has asked this invocation to end")
        return process(step)

    return guarded
