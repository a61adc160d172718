"""Defines `Depends`, and analyses the parameters of handlers and dependencies.

A *handler* is the user's function for a record. A *dependency* is a function whose result is
injected into a parameter, as in FastAPI. This module only inspects these functions, and chain.py
calls them.
"""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache
from typing import Annotated, Any, Final, Protocol, TypeAlias, get_args, get_origin

from ottla.app import signatures
from ottla.app.codecs import check_annotation
from ottla.app.signatures import UnresolvedError, name_of
from ottla.core.errors import ConfigError

Function: TypeAlias = Callable[..., Any]
CallNext: TypeAlias = Callable[[Any], Awaitable[Any]]
"""The type of a middleware's second parameter, which receives the record and returns the answer."""

_EMPTY: Final = inspect.Parameter.empty
_VARIADIC: Final = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)
_ONE_PARAMETER_MESSAGE: Final = (
    "a handler has one parameter; annotate it as Record[T] for key and headers, and declare "
    "others with Depends(…)"
)


@dataclass(frozen=True, slots=True)
class Dependency:
    """The marker that `Depends` returns.

    It has the same fields as FastAPI's marker, and both markers are accepted.
    """

    dependency: Any
    use_cache: bool = True


def Depends(dependency: Function | None = None, *, use_cache: bool = True) -> Any:  # noqa: N802
    """Pass the result of `dependency`, as in FastAPI: ``db: Annotated[Db, Depends(get_db)]``.

    A generator yields the value, and cleans up after the call. A dependency runs once for each
    call, unless `use_cache` is False. Without an argument, the annotated class is the dependency.
    """
    return Dependency(dependency, use_cache)


class Scope(Protocol):
    """A router or an app, which adds dependencies and middleware to the calls of its listeners."""

    dependencies: tuple[Dependency, ...]
    middlewares: list[Function]
    dependency_overrides: dict[Function, Function]


@dataclass(frozen=True, slots=True)
class Needs:
    """The analysed signature of a handler or a dependency: how to call it, and with which
    arguments.
    """

    is_async: bool
    yields: bool
    dependencies: Mapping[str, Dependency]
    records: Mapping[str, bool]
    """Maps each parameter that receives the record to whether it expects a list, as for a batch."""
    value: inspect.Parameter | None = None
    """The parameter of a handler that receives the decoded value."""
    is_value_named: bool = False
    """Whether the decoded value must be passed by keyword instead of by position."""


def checked_dependencies(marks: Sequence[Any]) -> tuple[Dependency, ...]:
    """Validate the option `dependencies`, and return it as a tuple. Raises ConfigError."""
    if not isinstance(marks, list | tuple) or not all(
        _is_depends_marker(mark) and callable(mark.dependency) for mark in marks
    ):
        raise ConfigError("dependencies is a list, as in dependencies=[Depends(function)]")
    return tuple(Dependency(mark.dependency, mark.use_cache) for mark in marks)


def overridden(function: Function, scopes: Sequence[Scope]) -> Function:
    """Return the override of a dependency from `dependency_overrides`, or the dependency itself."""
    for scope in scopes:
        if function in scope.dependency_overrides:
            return scope.dependency_overrides[function]
    return function


def all_needs(
    marks: Sequence[Dependency], scopes: Sequence[Scope], path: tuple[Function, ...] = ()
) -> Iterator[Needs]:
    """Yield the `Needs` of these dependencies and of the dependencies that they use.

    Raises ConfigError.
    """
    for mark in marks:
        try:
            function = overridden(mark.dependency, scopes)
            hash(function)
        except TypeError:
            raise ConfigError(
                f"the dependency {name_of(mark.dependency)} is not hashable; pass a function"
            ) from None
        if function in path:
            raise ConfigError(f"the dependency {name_of(function)} depends on itself")
        yield (needs := dependency_needs(function))
        yield from all_needs([*needs.dependencies.values()], scopes, (*path, function))


@lru_cache(maxsize=1024)
def dependency_needs(function: Function) -> Needs:
    """Analyse the parameters of a dependency. Raises ConfigError if a listener cannot fill them."""
    dependencies, records = {}, {}
    for parameter in signatures.signature(function).parameters.values():
        if parameter.kind in _VARIADIC:
            continue
        if (mark := _find_depends_marker(function, parameter)) is not None:
            dependencies[parameter.name] = mark
        elif (is_list := _expects_record_list(function, parameter)) is not None:
            records[parameter.name] = is_list
        elif parameter.default is _EMPTY or _has_fastapi_marker(function, parameter):
            raise ConfigError(
                f"the dependency {name_of(function)} has the parameter '{parameter.name}', which a "
                "listener cannot fill; annotate it as Record, or declare it with Depends(…)"
            )
    return Needs(signatures.is_async(function), signatures.yields(function), dependencies, records)


def handler_needs(function: Function) -> Needs:
    """Analyse the parameters of a handler. Raises ConfigError if a listener cannot fill them."""
    parameters = signatures.signature(function).parameters
    dependencies, plain = {}, []
    for parameter in parameters.values():
        if (mark := _find_depends_marker(function, parameter)) is not None:
            dependencies[parameter.name] = mark
        elif parameter.kind is not parameter.VAR_KEYWORD:
            plain.append(parameter)
    if not plain:
        raise ConfigError(_ONE_PARAMETER_MESSAGE)
    # The signature of the outermost decorator's wrapper, which is what the listener calls.
    outer = signatures.signature(function, follow_wrapped=False)
    value = _value_parameter(function, plain, outer)
    records = {
        parameter.name: is_list
        for parameter in plain
        if parameter is not value
        and parameter.default is _EMPTY
        and (is_list := _expects_record_list(function, parameter)) is not None
    }
    keywords = dict.fromkeys([*dependencies, *records])
    names_before_value = list(parameters)[: list(parameters).index(value.name)]
    is_named = value.kind is value.KEYWORD_ONLY or any(
        name in keywords for name in names_before_value
    )
    try:
        if is_named:
            outer.bind(**keywords, **{value.name: None})
        else:
            outer.bind(None, **keywords)
    except TypeError:
        if keywords and hasattr(function, "__wrapped__"):
            raise ConfigError(
                f"its decorator does not accept {', '.join(keywords)}; give the wrapper the "
                "parameters (*args, **kwargs), and pass them on"
            ) from None
        raise ConfigError(_ONE_PARAMETER_MESSAGE) from None
    return Needs(signatures.is_async(function), False, dependencies, records, value, is_named)


def _value_parameter(
    function: Function, plain: list[inspect.Parameter], outer: inspect.Signature
) -> inspect.Parameter:
    """Return the parameter that receives the value.

    A decorator may supply other parameters, even ones before the value.

    `plain` has the parameters without `Depends`, and `outer` is the outermost wrapper's signature.
    """
    first_name = next(iter(outer.parameters), None)
    if named := [parameter for parameter in plain if parameter.name == first_name]:
        return named[0]
    required = [
        parameter
        for parameter in plain
        if parameter.default is _EMPTY and parameter.kind not in _VARIADIC
    ]
    if len(required) < 2 or not hasattr(function, "__wrapped__"):
        return plain[0]
    decodable = [
        parameter for parameter in required if _has_decodable_annotation(function, parameter)
    ]
    if not decodable:
        return plain[0]
    if any(
        parameter.annotation is _EMPTY for parameter in required[: required.index(decodable[0])]
    ):
        raise ConfigError(
            "its decorator hides which parameter receives the value; name that parameter in the "
            "wrapper, as in 'def wrapper(order, **kwargs)'"
        )
    return decodable[0]


def _has_decodable_annotation(function: Function, parameter: inspect.Parameter) -> bool:
    """Return whether the parameter is annotated with a type that a record can be decoded to."""
    try:
        annotation = signatures.resolved(function, parameter.annotation)
        if _expects_record_list(function, parameter) is None:
            check_annotation(annotation)
    except ConfigError:
        return False
    return parameter.annotation is not _EMPTY


def _find_depends_marker(function: Function, parameter: inspect.Parameter) -> Dependency | None:
    """Return the `Depends` in a parameter's default or annotation, or None."""
    mark = parameter.default if _is_depends_marker(parameter.default) else None
    if mark is None or mark.dependency is None:
        try:
            kind = signatures.resolved(function, parameter.annotation)
        except UnresolvedError:
            is_supplied = parameter.default is not _EMPTY or parameter.kind in _VARIADIC
            if mark is None and (is_supplied or _may_come_from_decorator(function, parameter)):
                return None
            raise
        kind = getattr(kind, "__value__", kind)  # an alias from the `type` statement
        if get_origin(kind) is Annotated:
            kind, *annotation_extras = get_args(kind)
            mark = next(filter(_is_depends_marker, reversed(annotation_extras)), mark)
        if mark is None:
            return None
    dependency = kind if mark.dependency is None else mark.dependency
    if dependency is _EMPTY or not callable(dependency):
        raise ConfigError(
            f"Depends for '{parameter.name}' needs a function: write Depends(get), not "
            "Depends(get())"
        )
    return Dependency(dependency, mark.use_cache)


def _has_fastapi_marker(function: Function, parameter: inspect.Parameter) -> bool:
    """Return whether the parameter has a FastAPI marker such as `Header()`.

    Such a marker takes its value from an HTTP request, which a listener does not have. Without this
    check, the parameter would silently keep its default.
    """
    possible_markers = [parameter.default]
    with suppress(UnresolvedError):
        kind = signatures.resolved(function, parameter.annotation)
        possible_markers += getattr(getattr(kind, "__value__", kind), "__metadata__", ())
    return any(type(note).__module__.startswith("fastapi.") for note in possible_markers)


def _may_come_from_decorator(function: Function, parameter: inspect.Parameter) -> bool:
    """Return whether a decorator may supply the parameter.

    The type of such a parameter may be imported for type checkers only.
    """
    return hasattr(function, "__wrapped__") and "Depends" not in str(parameter.annotation)


def _expects_record_list(function: Function, parameter: inspect.Parameter) -> bool | None:
    """Return False if the parameter expects one `Record`, and True if it expects a list of them.

    Returns None for any other annotation.
    """
    try:
        annotation = signatures.resolved(function, parameter.annotation)
    except UnresolvedError:
        return None
    if signatures.is_record(annotation):
        return False
    return signatures.is_record(signatures.item_of(annotation)) or None


def _is_depends_marker(value: object) -> bool:
    return hasattr(value, "dependency") and isinstance(getattr(value, "use_cache", None), bool)
