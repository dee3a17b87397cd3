"""Covey tasks. Printed output goes to their log."""

import covey


@covey.task(attempts=5, timeout=10)
def greet(name: str, excited: bool = False) -> dict[str, str]:
    """Return a greeting. Each argument arrives with the type that its parameter declares."""
    if not name:
        raise covey.Error("MissingName", "the name is empty", final=True)
    print("greeting", name)
    return {"greeting": f"Hello, {name}{'!' if excited else '.'}"}
