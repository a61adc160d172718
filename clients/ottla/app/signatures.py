"""Reads the signatures of a user's functions, also behind decorators and partial calls."""

from __future__ import annotations

import inspect
import sys
from annotationlib import Format
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from types import SimpleNamespace
from typing import Any, Final, get_args, get_origin, get_type_hints

from ottla.app.records import Record
from ottla.core.errors import ConfigError

_WRAPPER_DEPTH_MAX: Final = 100


class UnresolvedError(ConfigError):
    """An annotation uses a name that its module does not define, or has not defined yet."""


def name_of(function: object) -> str:
    return str(getattr(function, "__name__", type(function).__name__))


def signature(function: Callable[..., Any], *, follow_wrapped: bool = True) -> inspect.Signature:
    """Return the signature of a function. Its annotations may be unresolved."""
    try:
        return inspect.signature(
            function, follow_wrapped=follow_wrapped, annotation_format=Format.FORWARDREF
        )
    except ValueError:  # a builtin, such as dict
        return inspect.signature(lambda *_, **__: None)


def resolved(function: Callable[..., Any], annotation: object) -> Any:
    """Resolve one annotation of the function to a type. Raises UnresolvedError."""
    *_, inner = _unwrap_layers(function)
    module = getattr(sys.modules.get(getattr(inner, "__module__", "")), "__dict__", {})
    names = getattr(inner, "__globals__", module)
    # `get_type_hints` needs an object with annotations, so wrap this one annotation in one.
    holder = SimpleNamespace(__annotations__={"value": annotation})
    try:
        return get_type_hints(holder, names, include_extras=True)["value"]
    except NameError as error:
        raise UnresolvedError(
            f"cannot resolve the annotation {annotation!r}: {error}; "
            "define or import the type at the top level of the module"
        ) from None


def is_async(function: Callable[..., Any]) -> bool:
    """Return whether the function must be called on the event loop.

    A plain wrapper of an async function counts as async, unless the wrapper runs a loop itself.
    """
    for layer in _unwrap_layers(function):
        if inspect.iscoroutinefunction(layer) or inspect.isasyncgenfunction(layer):
            return True
        names = set(getattr(getattr(layer, "__code__", None), "co_names", ()))
        if names & {"run_until_complete", "async_to_sync"} or names >= {"asyncio", "run"}:
            return False
    return False


def yields(function: Callable[..., Any]) -> bool:
    """Return whether the function, or a function that it wraps, is a generator."""
    return any(
        inspect.isgeneratorfunction(layer) or inspect.isasyncgenfunction(layer)
        for layer in _unwrap_layers(function)
    )


def is_record(annotation: object) -> bool:
    return (get_origin(annotation) or annotation) is Record


def item_of(annotation: object) -> Any:
    """Return the T of list[T], or None if the annotation is not a list."""
    if (get_origin(annotation) or annotation) not in (list, Sequence):
        return None
    return (get_args(annotation) or (bytes,))[0]


def _unwrap_layers(function: Any) -> Iterator[Any]:
    """Yield each layer, from the outermost wrapper to the function that does the work."""
    for _ in range(_WRAPPER_DEPTH_MAX):
        yield function
        if isinstance(function, partial):
            function = function.func
        elif hasattr(function, "__wrapped__"):
            if not inspect.isroutine(function):  # a decorator that is a class
                yield type(function).__call__
            function = function.__wrapped__
        elif inspect.isroutine(function) or isinstance(function, type):
            return
        else:
            function = type(function).__call__
