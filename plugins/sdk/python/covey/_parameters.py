"""Turns a task's arguments into its payload, and back."""

from __future__ import annotations

import inspect
import sys
from collections.abc import Callable
from inspect import Parameter
from typing import Any

from ._errors import Error
from ._host import decode_payload
from ._values import Codec, Mismatch, Record, _collection, codec_of

_BY_POSITION = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD, Parameter.VAR_POSITIONAL)


class Parameters:
    """The parameters of a task.

    Arguments are a dict by parameter name, without those that are left to their defaults. The name of *args has a tuple,
    and what **kwargs takes stands beside the others. The payload is that dict in JSON. If the only parameter is
    positional-only, the payload is that one argument.
    """

    def __init__(self, task: str, function: Callable[..., Any]) -> None:
        self._task, self._function = task, function
        self._signature = signature_of(function)
        declared = list(self._signature.parameters.values())
        kinds = [parameter.kind for parameter in declared]
        namespace = getattr(inspect.unwrap(function), "__globals__", {})
        codecs = {parameter.name: _codec(parameter, namespace) for parameter in declared}
        self._whole = declared[0] if kinds == [Parameter.POSITIONAL_ONLY] else None
        self._keywords = declared.pop().name if Parameter.VAR_KEYWORD in kinds else ""
        others = codecs.pop(self._keywords, None)
        required = [p.name for p in declared if p.default is p.empty and p.kind is not Parameter.VAR_POSITIONAL]
        self._record = Record(codecs, required, others)
        self._named = frozenset(codecs)
        # A decorator may expect its first arguments by position, as their callers pass them.
        takes_names = not hasattr(function, "__wrapped__") and {Parameter.POSITIONAL_ONLY, Parameter.VAR_POSITIONAL}.isdisjoint(kinds)
        self._positional = [] if takes_names else [parameter for parameter in declared if parameter.kind in _BY_POSITION]

    def bind(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> dict[str, Any]:
        """Return the arguments of a call, or raise TypeError as the function itself would."""
        try:
            arguments = dict(self._signature.bind(*args, **kwargs).arguments)
        except TypeError as err:
            raise TypeError(f"{self._task}: {err}") from None
        keywords = arguments.pop(self._keywords, {})
        if not self._named.isdisjoint(keywords):
            raise TypeError(f"{self._task}: a keyword argument cannot be named {min(self._named.intersection(keywords))}, like another parameter")
        return {**arguments, **keywords}

    def payload(self, arguments: dict[str, Any]) -> object:
        """Return what to submit, or raise TypeError for an argument that would not arrive as it is."""
        whole = self._whole
        if whole and type(arguments.get(whole.name)) is bytes and self._takes_bytes():
            return arguments[whole.name]
        try:
            values = self._record.dump(arguments)
        except Mismatch as err:
            raise TypeError(self._explain(err)) from None
        if whole is None:
            return values
        if values.get(whole.name, "") is None and whole.default not in (None, whole.empty):
            raise TypeError(f"{self._task}: the argument {whole.name} is None, which would arrive as the parameter's default")
        return values.get(whole.name)

    def arguments(self, payload: bytes, content_type: str) -> dict[str, Any]:
        """Return the arguments in a payload, or raise InvalidInput."""
        values = decode_payload(payload, content_type)
        whole = self._whole
        if whole is None:
            if type(values) is not dict:
                values = self._nothing(values)
        elif values is None and whole.default is not whole.empty:
            values = {}
        elif type(values) is bytes and self._takes_bytes():
            return {whole.name: values}
        else:
            values = {whole.name: values}
        try:
            return self._record.load(values)
        except Mismatch as err:
            raise Error("InvalidInput", self._explain(err), final=True) from None

    def apply(self, arguments: dict[str, Any]) -> Any:
        """Call the function."""
        if not self._positional:
            return self._function(**arguments)
        args, kwargs = self.split(arguments)
        return self._function(*args, **kwargs)

    def split(self, arguments: dict[str, Any]) -> tuple[list[Any], dict[str, Any]]:
        """Return the positional and the keyword arguments."""
        args: list[Any] = []
        kwargs = dict(arguments)
        for parameter in self._positional:
            if parameter.kind is Parameter.VAR_POSITIONAL:
                args += kwargs.pop(parameter.name, ())
            else:
                args.append(kwargs.pop(parameter.name, parameter.default))
        return args, kwargs

    def _takes_bytes(self) -> bool:
        return self._whole is not None and self._whole.annotation in (Parameter.empty, bytes, "bytes", Any, "Any", object, "object")

    def _nothing(self, payload: object) -> dict[str, Any]:
        if payload not in (None, b"", ""):
            remedy = "to take a whole payload, declare one positional-only parameter, as in (event, /)"
            raise Error("InvalidInput", f"{self._task}: the payload must be a JSON object of arguments by name; {remedy}", final=True)
        return {}

    def _explain(self, err: Mismatch) -> str:
        return f"{self._task}: the argument {err.path} {err}"


def signature_of(function: Callable[..., Any]) -> inspect.Signature:
    """From 3.14, Python would evaluate the annotations here, and fail for a name that only a type checker sees."""
    lenient: dict[str, Any] = {"annotation_format": sys.modules["annotationlib"].Format.FORWARDREF} if sys.version_info >= (3, 14) else {}
    return inspect.signature(function, **lenient)


def _codec(parameter: Parameter, namespace: dict[str, Any]) -> Codec:
    codec = codec_of(Any if parameter.annotation is parameter.empty else parameter.annotation, namespace)
    if parameter.kind is Parameter.VAR_POSITIONAL:
        return _collection(tuple, codec)
    if parameter.default is None:  # People write `when: date = None`.
        return Codec(lambda value: None if value is None else codec.dump(value), lambda value: None if value is None else codec.load(value))
    return codec
