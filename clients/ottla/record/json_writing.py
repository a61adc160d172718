"""Writes a value as JSON, and refuses a value that the JSON would not contain.

msgspec and pydantic write NaN and infinity as null, and both write the keys 1 and "1" as the same
name. pydantic writes a secret as asterisks. Each of these leaves a trace in the output, so a value
is inspected only if its JSON has such a trace. pydantic also omits the fields that a nested model
has beyond its declared class. That leaves no trace, so the classes of nested models are compared.
Nor does True in a field for numbers, which pydantic writes as 1, so these fields are searched.
"""

from __future__ import annotations

import dataclasses
import json
import math
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from enum import Enum
from functools import lru_cache
from typing import Annotated, Any, Final, get_args, get_origin

import msgspec

from ottla.record.pydantic_input import fields_of, schema_nodes
from ottla.record.read_back import Path, misreading_finder

_BRACE: Final = ord("{")
_ASTERISK: Final = ord("*")
_COLLECTIONS: Final = (list, tuple, set, frozenset, deque)
_TEXT_TYPE: Final = frozenset({str})
_PLAIN_TYPES: Final = frozenset({str, int, bool, type(None)})
_NEVER_BOOL_TYPES: Final = frozenset({str, int, float, type(None)})
_NOT_FINITE: Final = "JSON has no NaN or infinity; send None or a string instead"
_SECRET: Final = (
    "a secret would be stored as asterisks; send get_secret_value(), for example from a "
    "field_serializer, or leave the field out with Field(exclude=True)"
)
_BOOL_AS_NUMBER: Final = "a bool would be stored as a number; convert it, or declare a bool"
_SAME_NAME: Final = "two keys or fields have the same name in JSON; rename one of them"
_UNDECLARED: Final = (
    "the declared class lacks fields of this model, which would be lost; declare a union of the "
    "classes or SerializeAsAny, or convert the model"
)


class UnwritableError(TypeError):
    """A part of a value cannot be written as JSON."""

    def __init__(self, problem: str, path: Path = ()) -> None:
        super().__init__(problem, path)
        self.problem = problem
        self.path = path

    def __str__(self) -> str:
        steps = (
            f"[{'*' if position is None else position}]" if key is None else f".{key}"
            for key, position in self.path
        )
        return f"${''.join(steps)}: {self.problem}"


def to_json(value: Any) -> bytes:
    """Encode any supported value as JSON. Raises UnwritableError, or an error of the library."""
    kind: Any = type(value)
    return json_writer(kind)(value)


@lru_cache(maxsize=1024)
def json_writer(kind: Any) -> Callable[[Any], bytes]:
    """Return a function like `to_json` for values of exactly this type."""
    if hasattr(kind, "__pydantic_serializer__"):
        return _pydantic_writer(kind)
    is_dict = issubclass(kind, dict)

    def write(value: Any) -> bytes:
        try:
            data = _encode(value)
        except TypeError:
            _check_parts(value, has_failed=True)
            raise
        if data.find(b"null") >= 0:
            _check_parts(value, has_failed=False)
        if data.rfind(_BRACE) > 0 or (is_dict and not _TEXT_TYPE.issuperset(map(type, value))):
            _check_names(data)
        return data

    return write


def is_pydantic(kind: object) -> bool:
    """Return whether `kind` is a model or a dataclass of pydantic 2."""
    return isinstance(kind, type) and hasattr(kind, "__pydantic_validator__")


def _pydantic_writer(kind: Any) -> Callable[[Any], bytes]:
    dump = kind.__pydantic_serializer__.to_json
    nodes = list(schema_nodes(getattr(kind, "__pydantic_core_schema__", None)))
    # A subclass of `Secret` can be displayed as any text, so it leaves no certain trace.
    has_secret = not nodes or any(
        "secret" in getattr(node.get("function"), "__name__", "") for node in nodes
    )
    can_repeat_names = not nodes or any(map(_can_repeat_names, nodes))
    has_nested_models = bool(_model_fields(kind))
    has_numbers = any(node["type"] in ("int", "float") for node in nodes)
    find_misreading = misreading_finder(kind)

    def write(value: Any) -> bytes:
        data: bytes = dump(value, by_alias=True)
        if can_repeat_names:
            _check_names(data)
        if has_secret or _ASTERISK in data or data.find(b"null") >= 0:
            _check_model(value, data)
        if has_nested_models and (undeclared := _undeclared_models(value, (), ())):
            _check_fields(undeclared, data)
        if has_numbers and (paths := _bools(value, ())):
            _check_bools(paths, data)
        if find_misreading and (misreading := find_misreading(value, data)):
            raise UnwritableError(*misreading)
        return data

    return write


def _can_repeat_names(node: dict[str, Any]) -> bool:
    """Return whether a node of a core schema can write an object that has a name twice."""
    if node["type"] == "dict":
        return bool(node.get("keys_schema", {}).get("type") != "str")
    if node["type"] in ("model-fields", "typed-dict", "dataclass-args"):
        names = [field.get("serialization_alias", name) for name, field in fields_of(node).items()]
        names += [f.get("alias", f["property_name"]) for f in node.get("computed_fields", ())]
        return len(set(names)) < len(names)
    return (
        node["type"] in ("any", "function-plain", "function-wrap")
        or node.get("config", {}).get("extra_fields_behavior") == "allow"
    )


@lru_cache(maxsize=1024)
def _model_fields(kind: Any) -> list[tuple[str, str, tuple[type, ...]]]:
    """Return the attribute, the written name and the classes of each field that declares models."""
    return [
        (name, field.serialization_alias or name, classes)
        for name, field in getattr(kind, "__pydantic_fields__", {}).items()
        if (classes := _model_classes(field.annotation))
    ]


def _model_classes(annotation: Any) -> tuple[type, ...]:
    if is_pydantic(annotation) or dataclasses.is_dataclass(annotation):
        return (annotation,)
    return tuple(found for part in get_args(annotation) for found in _model_classes(part))


def _undeclared_models(
    value: Any, path: Path, declared: tuple[type, ...]
) -> list[tuple[Path, Any]]:
    """Return each nested model or secret whose class its field does not name, with its path."""
    kind: Any = type(value)
    found: list[tuple[Path, Any]] = []
    if not declared or kind in declared:
        for attribute, name, classes in _model_fields(kind):
            step = path if _is_root_model(value) else (*path, (name, None))
            found += _undeclared_models(getattr(value, attribute, None), step, classes)
    elif isinstance(value, dict):
        for position, (key, item) in enumerate(value.items()):
            found += _undeclared_models(item, (*path, (key, position)), declared)
    elif isinstance(value, _COLLECTIONS):
        is_set = isinstance(value, set | frozenset)
        for position, item in enumerate(value):
            kind = type(item)
            if kind not in declared or _model_fields(kind):
                step = (*path, (None, None if is_set else position))
                found += _undeclared_models(item, step, declared)
    elif is_pydantic(kind) or dataclasses.is_dataclass(kind) or _is_secret(value):
        found.append((path, value))
    return found


def _check_fields(models: list[tuple[Path, Any]], data: bytes) -> None:
    """Raise UnwritableError if `data` lacks a field that one of these models writes by itself."""
    parsed = json.loads(data)
    for path, model in models:
        written = [item for item in _find(parsed, path) if isinstance(item, dict)]
        if not written:  # the field is excluded, or has a serializer
            continue
        if _is_secret(model):
            raise UnwritableError(_SECRET, path)
        own = json.loads(to_json(model))
        if isinstance(own, dict) and not any(own.keys() <= item.keys() for item in written):
            raise UnwritableError(_UNDECLARED, path)


@lru_cache(maxsize=1024)
def _number_fields(kind: Any) -> list[tuple[str, Path]]:
    """Return the attribute and the path of each field of a class that may contain numbers."""
    if not hasattr(kind, "__pydantic_fields__"):
        fields = dataclasses.fields(kind) if dataclasses.is_dataclass(kind) else ()
        return [(f.name, ((f.name, None),)) for f in fields if _may_have_numbers(f.type)]
    return [
        (name, () if _is_root_model(kind) else ((field.serialization_alias or name, None),))
        for name, field in kind.__pydantic_fields__.items()
        if _may_have_numbers(field.annotation)
    ]


def _may_have_numbers(annotation: Any) -> bool:
    """Return False if the annotation certainly declares no `int` or `float` at any depth."""
    origin, parts = get_origin(annotation), get_args(annotation)
    if origin is Annotated:
        return _may_have_numbers(parts[0])
    if parts:
        is_generic_of_user = origin.__module__ not in ("builtins", "typing")
        return is_generic_of_user or any(map(_may_have_numbers, parts))
    if not isinstance(annotation, type):  # such as an alias, or an annotation in quotes
        return True
    is_record = issubclass(annotation, dict | tuple)  # a TypedDict or a NamedTuple
    is_number = annotation is not bool and issubclass(annotation, int | float)
    return is_number or is_record or bool(_model_classes(annotation))


def _bools(value: Any, path: Path) -> list[Path]:
    """Return the path of each bool in the parts of a value that may be declared as numbers."""
    kind: Any = type(value)
    found: list[Path] = []
    if kind is bool:
        found.append(path)
    elif fields := _number_fields(kind):
        for attribute, step in fields:
            if type(item := getattr(value, attribute, None)) not in _NEVER_BOOL_TYPES:
                found += _bools(item, path + step)
    elif isinstance(value, dict):
        for position, (key, item) in enumerate(value.items()):
            if type(item) not in _NEVER_BOOL_TYPES:
                found += _bools(item, (*path, (key, position)))
    elif isinstance(value, _COLLECTIONS) and not _NEVER_BOOL_TYPES.issuperset(map(type, value)):
        is_set = isinstance(value, set | frozenset)
        for position, item in enumerate(value):
            found += _bools(item, (*path, (None, None if is_set else position)))
    return found


def _check_bools(paths: list[Path], data: bytes) -> None:
    """Raise UnwritableError if `data` has a number instead of a bool at one of these paths."""
    parsed = json.loads(data)
    for path in paths:
        written = set(map(type, _find(parsed, path)))
        if bool not in written and written & {int, float}:
            raise UnwritableError(_BOOL_AS_NUMBER, path)


def _is_root_model(model: object) -> bool:
    return getattr(model, "__pydantic_root_model__", False)


class _Foreign:
    """Carries an object that msgspec does not know through `msgspec.to_builtins`."""

    def __init__(self, value: object) -> None:
        self.value = value


def _check_parts(value: Any, has_failed: bool) -> None:
    """Raise UnwritableError for the first part of a value that msgspec changes or refuses."""
    parts = msgspec.to_builtins(value, builtin_types=(_Foreign, msgspec.Raw), enc_hook=_Foreign)
    for path, part in _suspects(parts):
        if isinstance(part, float):
            raise UnwritableError(_NOT_FINITE, path)
        if has_failed:
            try:
                _write_foreign(part.value)
            except UnwritableError as error:
                raise UnwritableError(error.problem, path + error.path) from None


def _check_model(model: Any, data: bytes) -> None:
    """Raise UnwritableError if `data` has null for a number of the model, or a masked secret.

    The JSON decides, because a serializer of the user may apply to JSON only.
    """
    if not (suspects := _suspects(_dump(model))):
        return
    parsed = json.loads(data)
    for path, part in suspects:
        written = _find(parsed, path)
        if isinstance(part, float):
            if None in written:
                raise UnwritableError(_NOT_FINITE, path)
        elif part.get_secret_value() not in (str(part), b"") and any(
            str(part) in item if isinstance(item, dict) else item in (str(part), "*" * 10)
            for item in written
        ):
            raise UnwritableError(_SECRET, path)


def _dump(model: Any) -> Any:
    """Return the fields of a pydantic model under their written names, with secrets and NaN."""
    try:
        return model.__pydantic_serializer__.to_python(model, by_alias=True, warnings=False)
    except Exception:  # a set of models would become a set of dicts
        if _is_root_model(model):
            return model.root
        return {
            field.serialization_alias or name: getattr(model, name, None)
            for name, field in model.__pydantic_fields__.items()
        }


def _suspects(value: Any, path: Path = ()) -> list[tuple[Path, Any]]:
    """Return each float that is not finite, each secret and each `_Foreign`, with its path."""
    found: list[tuple[Path, Any]] = []
    if isinstance(value, dict):
        for position, (key, item) in enumerate(value.items()):
            if type(key) is not str and _is_secret(key):
                found.append((path, key))
            if type(item) not in _PLAIN_TYPES:
                found += _suspects(item, (*path, (key, position)))
    elif isinstance(value, float):
        if not math.isfinite(value):
            found.append((path, value))
    elif isinstance(value, _COLLECTIONS):
        is_set = isinstance(value, set | frozenset)
        for position, item in enumerate(value):
            if type(item) not in _PLAIN_TYPES:
                found += _suspects(item, (*path, (None, None if is_set else position)))
    elif isinstance(value, _Foreign) or _is_secret(value):
        found.append((path, value))
    elif isinstance(value, Enum):
        return _suspects(value.value, path)
    elif is_pydantic(type(value)):
        return _suspects(_dump(value), path)
    return found


def _find(node: Any, path: Path) -> list[Any]:
    """Return what parsed JSON has at a path. A step into a set leads to all its items."""
    if not path:
        return [node]
    key, position = path[0]
    if isinstance(node, dict) and isinstance(key, str):
        items = [node[key]] if key in node else []
    elif isinstance(node, dict | list):
        items = list(node.values()) if isinstance(node, dict) else node
        items = items if position is None else items[position : position + 1]
    else:
        return []
    return [found for item in items for found in _find(item, path[1:])]


def _check_names(data: bytes) -> None:
    """Raise UnwritableError if an object in the JSON has a name twice. A reader would keep one."""
    with suppress(msgspec.DecodeError):
        if _encode(_decode(data)) == data:
            return
    _check_pairs(json.loads(data, object_pairs_hook=tuple, parse_int=str), ())


def _check_pairs(node: Any, path: Path) -> None:
    if isinstance(node, tuple):
        if len(dict(node)) < len(node):
            raise UnwritableError(_SAME_NAME, path)
        for key, item in node:
            _check_pairs(item, (*path, (key, None)))
    elif isinstance(node, list):
        for position, item in enumerate(node):
            _check_pairs(item, (*path, (None, position)))


def _is_secret(value: object) -> bool:
    return hasattr(type(value), "get_secret_value")


def _write_foreign(value: object) -> msgspec.Raw:
    """Write an object that msgspec does not know. msgspec calls this hook."""
    if isinstance(value, str):  # a subclass, such as Django's SafeString
        return msgspec.Raw(_encode(str.__str__(value)))
    if isinstance(value, float):  # a subclass
        return msgspec.Raw(to_json(float(value)))
    if _is_secret(value):
        raise UnwritableError(_SECRET)
    if not is_pydantic(type(value)):
        raise UnwritableError(f"{type(value).__name__} has no JSON form")
    return msgspec.Raw(to_json(value))


_encode: Final = msgspec.json.Encoder(enc_hook=_write_foreign).encode
_decode: Final = msgspec.json.Decoder().decode
