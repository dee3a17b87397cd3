"""Converts a value to JSON and back, as its annotation says. A value that would arrive as anything else is refused."""

from __future__ import annotations

import base64
import collections.abc
import dataclasses
import datetime
import enum
import json
import math
import sys
import types
import typing
from collections.abc import Callable, Iterable, Mapping
from typing import Any, NoReturn

from ._host import CallID, _is


class Mismatch(Exception):
    """A value does not fit its annotation."""

    path = ""
    """Where the value is in its argument, such as "order.items[2]"."""

    def at(self, key: object) -> Mismatch:
        """Put the key or the index under which a container has the value in front of the path."""
        rest = "." + self.path if self.path[:1] not in ("", "[") else self.path
        self.path = (key if isinstance(key, str) else f"[{key}]") + rest
        return self


class Codec:
    """dump makes a JSON value, and load restores the original. Both raise Mismatch."""

    def __init__(self, dump: Callable[[Any], Any], load: Callable[[Any], Any]) -> None:
        self.dump, self.load = dump, load


class Record:
    """Named values, such as a task's arguments or a dataclass's fields, as a JSON object. others converts those with any other name."""

    def __init__(self, codecs: dict[str, Codec], required: Iterable[str], others: Codec | None = None) -> None:
        self._codecs, self._required, self._others = codecs, frozenset(required), others

    def dump(self, values: Any) -> dict[str, Any]:
        return self._convert(values, is_loading=False)

    def load(self, values: Any) -> dict[str, Any]:
        return self._convert(values, is_loading=True)

    def _convert(self, values: Any, is_loading: bool) -> dict[str, Any]:
        if not isinstance(values, dict):
            _refuse(values, "an object")
        converted = {}
        try:
            for name, value in values.items():
                codec = self._codecs.get(name, self._others)
                if codec is None:
                    raise Mismatch("is unknown")
                converted[name] = codec.load(value) if is_loading else codec.dump(value)
        except Mismatch as err:
            raise err.at(name) from None
        if not self._required.issubset(converted):
            raise Mismatch("is missing").at(min(self._required.difference(converted)))
        return converted


def codec_of(annotation: Any, namespace: dict[str, Any]) -> Codec:
    """Return the codec of an annotation, which may be text with names from the namespace."""
    try:
        hint = typing.get_type_hints(types.SimpleNamespace(__annotations__={"value": annotation}), namespace)["value"]
        return _codec(hint, {})
    except NameError as err:
        return _never(f"has an annotation that cannot be evaluated ({err}); import that name at the top of its module, not under TYPE_CHECKING")
    except TypeError as err:
        return _never(f"has an annotation that this Python cannot evaluate ({err})")


def _codec(hint: Any, known: dict[int, Codec]) -> Codec:
    """known has the codecs that are being built, because a type may contain itself."""
    if id(hint) in known:
        return known[id(hint)]
    codec = known[id(hint)] = Codec(_untyped, _same)
    built = _build(hint, lambda inner: _codec(inner, known))
    codec.dump, codec.load = built.dump, built.load
    del known[id(hint)]
    return codec


_Inner = Callable[[Any], Codec]
# What arrives for each kind of collection.
_COLLECTIONS: dict[Any, type] = {
    list: list, tuple: tuple, set: set, frozenset: frozenset, collections.abc.Set: frozenset, collections.abc.MutableSet: set,
    collections.abc.Iterable: list, collections.abc.Collection: list, collections.abc.Sequence: list, collections.abc.MutableSequence: list,
}
_MAPPINGS = (dict, collections.abc.Mapping, collections.abc.MutableMapping)


def _build(hint: Any, inner: _Inner) -> Codec:
    origin, args = typing.get_origin(hint) or hint, typing.get_args(hint)
    # Python leaves a reference where an alias contains itself, as the usual one for JSON does.
    if hint is Any or hint is object or isinstance(hint, (str, typing.ForwardRef)):
        return Codec(_untyped, _same)
    if isinstance(hint, typing.TypeVar):
        return inner(hint.__bound__ or Any)
    if hasattr(hint, "__supertype__"):  # a NewType
        return inner(hint.__supertype__)
    if type(origin).__name__ == "TypeAliasType":
        return inner(origin.__value__[args] if args else origin.__value__)
    if origin is typing.Annotated:
        return inner(args[0])
    if origin is typing.Union or origin is getattr(types, "UnionType", typing.Union):
        return _union(args, inner)
    if origin is typing.Literal:
        return _literal(args, inner)
    if origin is tuple and args and args[-1] is not ...:
        return _tuple([inner(arg) for arg in args])
    if origin in _COLLECTIONS:
        return _collection(origin, inner(args[0] if args else Any))
    if origin in _MAPPINGS:
        return _mapping(origin, *(inner(arg) for arg in args or (Any, Any)))
    cls = type(None) if origin is None else origin
    found = _of_class(cls, inner) if isinstance(cls, type) else None
    return found or _never(f"is declared as {_name(hint)}, which cannot be sent; pass an ID or a dataclass instead")


def _of_class(cls: Any, inner: _Inner) -> Codec | None:
    if cls in (type(None), bool, str, int):
        return _primitive(cls)
    if cls is float:
        return Codec(_float, _float)
    if cls is bytes:
        return _converted(cls, str, lambda value: base64.b64encode(value).decode(), lambda text: base64.b64decode(text, validate=True))
    if cls in (datetime.datetime, datetime.date, datetime.time):
        return _moment(cls)
    if cls is datetime.timedelta:
        return _converted(cls, (int, float), cls.total_seconds, lambda seconds: cls(seconds=seconds))
    if _extends(cls, "uuid", "UUID") or _extends(cls, "pathlib", "PurePath"):
        return _converted(cls, str, str, cls)
    if _extends(cls, "decimal", "Decimal"):
        return _converted(cls, (str, int, float), str, lambda number: cls(str(number)))
    if issubclass(cls, enum.Enum):
        return _converted(cls, object, lambda member: _untyped(member.value), cls)
    if hasattr(cls, "model_validate_json"):
        return _model(cls)
    if dataclasses.is_dataclass(cls):
        return _dataclass(cls, inner)
    if hasattr(cls, "__required_keys__"):  # a TypedDict
        record = Record(_fields(cls, inner), cls.__required_keys__ - _not_required(cls))
        return Codec(record.dump, record.load)
    if issubclass(cls, tuple) and hasattr(cls, "_field_defaults"):  # a NamedTuple
        named: Any = cls
        record = Record({**dict.fromkeys(named._fields, inner(Any)), **_fields(cls, inner)}, {*named._fields} - {*named._field_defaults})
        return _converted(cls, dict, lambda value: record.dump(value._asdict()), lambda fields: named(**record.load(fields)))
    return None


def _untyped(value: Any) -> Any:
    """Let only those values pass that JSON itself preserves."""
    kind = type(value)
    if kind is list:
        return _each(enumerate(value), _untyped)
    if kind is dict:
        return dict(zip(map(_text_key, value), _each(value.items(), _untyped)))
    if kind not in (type(None), bool, int, float, str, CallID):
        raise Mismatch(f"has the type {kind.__name__}, which JSON does not preserve; declare that type in an annotation, or convert the value")
    return _float(value) if kind is float else value


def _text_key(key: object) -> object:
    if type(key) is not str:
        raise Mismatch(f"has the key {key!r}, which would arrive as text; declare the type of the keys, as in dict[int, str]")
    return key


def _same(value: Any) -> Any:
    return value


def _each(items: Iterable[tuple[Any, Any]], convert: Callable[[Any], Any]) -> list[Any]:
    """Convert values that come with their keys or indexes."""
    converted = []
    for key, item in items:
        try:
            converted.append(convert(item))
        except Mismatch as err:
            raise err.at(key) from None
    return converted


def _primitive(cls: type) -> Codec:
    def check(value: Any) -> Any:
        if type(value) is cls or isinstance(value, cls) and not isinstance(value, bool):
            return value
        if _is(value, "numpy", "generic"):
            return check(value.item())
        _refuse(value, _name(cls))

    return Codec(check, check)


def _float(value: Any) -> float:
    if isinstance(value, bool) or not isinstance(value, (int, float)):
        _refuse(value, "float")
    if abs(value) > sys.float_info.max or math.isnan(value):
        raise Mismatch("is not a finite float")
    return float(value)


def _converted(cls: type, in_json: Any, to_json: Callable[[Any], Any], from_json: Callable[[Any], Any]) -> Codec:
    """Return the codec of a class whose values are of the types in_json on their way."""

    def dump(value: Any) -> Any:
        if not isinstance(value, cls):
            _refuse(value, _name(cls))
        return to_json(value)

    def load(value: Any) -> Any:
        if not isinstance(value, in_json):
            _refuse(value, _name(cls))
        try:
            return from_json(value)
        except (ValueError, TypeError, ArithmeticError) as err:
            raise Mismatch(f"is not a valid {_name(cls)}: {err}") from None

    return Codec(dump, load)


def _moment(cls: Any) -> Codec:
    def to_text(value: Any) -> str:
        if cls is datetime.date and isinstance(value, datetime.datetime):
            _refuse(value, "date")
        return value.isoformat()

    def from_text(text: str) -> Any:
        if cls is datetime.datetime and len(text) <= len("2000-01-01"):
            raise ValueError(f"{text!r} has no time")
        return cls.fromisoformat(text.replace("Z", "+00:00"))  # Before 3.11, Python does not read the Z that JavaScript and Go write.

    return _converted(cls, str, to_text, from_text)


def _fields(cls: type, inner: _Inner) -> dict[str, Codec]:
    hints = typing.get_type_hints(cls, localns={**vars(cls), cls.__name__: cls} if "<locals>" in cls.__qualname__ else None)
    return {name: inner(typing.get_args(hint)[0] if _marker(hint) else hint) for name, hint in hints.items()}


def _marker(hint: Any) -> str:
    """Return the name of what marks a field without changing its type, if the hint has that."""
    name = getattr(typing.get_origin(hint), "_name", "")
    return name if name in ("Required", "NotRequired", "ReadOnly", "Final") else ""


def _not_required(cls: type) -> set[str]:
    """A TypedDict whose annotations are text does not know these keys itself."""
    return {name for name, hint in typing.get_type_hints(cls, include_extras=True).items() if _marker(hint) == "NotRequired"}


def _dataclass(cls: Any, inner: _Inner) -> Codec:
    fields, codecs = dataclasses.fields(cls), _fields(cls, inner)
    required = (field.name for field in fields if field.init and field.default is field.default_factory is dataclasses.MISSING)
    record = Record({field.name: codecs[field.name] for field in fields}, required)

    def to_json(value: Any) -> Any:
        return record.dump({field.name: getattr(value, field.name) for field in fields})

    def from_json(given: Any) -> Any:
        values = record.load(given)
        value = cls(**{field.name: values.pop(field.name) for field in fields if field.init and field.name in values})
        for name, late in values.items():
            object.__setattr__(value, name, late)
        return value

    return _verified(_converted(cls, dict, to_json, from_json), to_json)


def _model(cls: Any) -> Codec:
    """Leave a model to pydantic."""

    def to_json(value: Any) -> Any:
        try:
            return json.loads(value.model_dump_json(by_alias=True, round_trip=True))
        except ValueError as err:
            raise Mismatch(f"cannot be sent: {err}") from None

    return _verified(_converted(cls, object, to_json, lambda given: cls.model_validate_json(json.dumps(given))), _same)


def _verified(codec: Codec, content: Callable[[Any], Any]) -> Codec:
    """Make the sender try the way back, because a class's own code takes part in it. A subclass or a SecretStr does not survive that."""

    def dump(value: Any) -> Any:
        dumped = codec.dump(value)
        arrived = codec.load(dumped)
        _require_type(arrived, value)
        if content(arrived) != content(value):
            raise Mismatch(f"would arrive changed, because {type(value).__name__} does not restore all of its fields from JSON")
        return dumped

    return Codec(dump, codec.load)


def _require_type(arrived: object, sent: object) -> None:
    if type(arrived) is not type(sent):
        raise Mismatch(f"has the type {type(sent).__name__}, but would arrive as {type(arrived).__name__}")


def _union(hints: tuple[Any, ...], inner: _Inner) -> Codec:
    """JSON does not say which member a value has, so it arrives as the first one that fits."""
    hints = tuple(sorted(hints, key=lambda hint: (hint is not type(None), hint is float)))  # A float would also take an int.
    members = [inner(hint) for hint in hints]

    def first(value: Any, convert: Callable[[Codec], Any]) -> tuple[Codec, Any]:
        errors = []
        for member in members:
            try:
                return member, convert(member)
            except Mismatch as err:
                errors.append(err)
        if len(hints) == 2 and hints[0] is type(None):
            raise errors[1]
        for error in errors:
            if error.path:  # The value is of this member's kind, and the fault is inside it.
                raise error
        _refuse(value, " or ".join(map(_name, hints)))

    def dump(value: Any) -> Any:
        sender, dumped = first(value, lambda member: member.dump(value))
        receiver, arrived = first(dumped, lambda member: member.load(dumped))
        if receiver is not sender and arrived != value:
            raise Mismatch(f"would arrive as {_name(hints[members.index(receiver)])}, which looks the same in JSON and comes first in its union")
        return dumped

    return Codec(dump, lambda value: first(value, lambda member: member.load(value))[1])


def _literal(choices: tuple[Any, ...], inner: _Inner) -> Codec:
    dumped = tuple(inner(type(choice)).dump(choice) for choice in choices)

    def translate(value: Any, given: tuple[Any, ...], wanted: tuple[Any, ...]) -> Any:
        for one, other in zip(given, wanted):
            if isinstance(value, bool) == isinstance(one, bool) and value == one:
                return other
        raise Mismatch(f"must be one of {', '.join(map(repr, given))}")

    return Codec(lambda value: translate(value, choices, dumped), lambda value: translate(value, dumped, choices))


def _collection(declared: type, item: Codec) -> Codec:
    def to_json(value: Any) -> Any:
        if isinstance(value, (str, bytes)):  # It would arrive as a list of letters.
            _refuse(value, _name(declared))
        return _each(enumerate(value), item.dump)

    return _converted(declared, list, to_json, lambda items: _COLLECTIONS[declared](_each(enumerate(items), item.load)))


def _tuple(items: list[Codec]) -> Codec:
    def paired(values: Any) -> Iterable[tuple[int, tuple[Codec, Any]]]:
        if len(values) != len(items):
            raise Mismatch(f"must have {len(items)} items, not {len(values)}")
        return enumerate(zip(items, values))

    return _converted(
        tuple,
        list,
        lambda values: _each(paired(values), lambda pair: pair[0].dump(pair[1])),
        lambda values: tuple(_each(paired(values), lambda pair: pair[0].load(pair[1]))),
    )


def _mapping(declared: type, key: Codec, item: Codec) -> Codec:
    """A key that is not text, such as a number, becomes its JSON."""

    def dump_key(value: Any) -> str:
        dumped = key.dump(value)
        text = dumped if isinstance(dumped, str) else json.dumps(dumped)
        if load_key(text) != value:
            _text_key(value)
        return text

    def load_key(text: str) -> Any:
        try:
            return key.load(text)
        except Mismatch as err:
            try:
                return key.load(json.loads(text))
            except ValueError:
                raise err from None

    def convert(values: Mapping[Any, Any], of_key: Callable[[Any], Any], of_item: Callable[[Any], Any]) -> dict[Any, Any]:
        return dict(zip(_each(zip(values, values), of_key), _each(values.items(), of_item)))

    return _converted(declared, dict, lambda values: convert(values, dump_key, item.dump), lambda values: convert(values, load_key, item.load))


def _never(reason: str) -> Codec:
    """Refuse every value. A parameter with a default may still be left out."""

    def refuse(_: Any) -> NoReturn:
        raise Mismatch(reason)

    return Codec(refuse, refuse)


def _refuse(value: object, wanted: str) -> NoReturn:
    raise Mismatch(f"must be {wanted}, not {_name(type(value))}")


def _name(hint: Any) -> str:
    return "None" if hint is type(None) else getattr(hint, "__name__", None) or str(hint)


def _extends(cls: type, module: str, name: str) -> bool:
    """Test a class without importing its base, as _is does for a value."""
    return issubclass(cls, getattr(sys.modules.get(module), name, ()))
