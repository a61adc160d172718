"""Imports the application that `module:name` refers to."""

from __future__ import annotations

import importlib
import os
import sys
import traceback
from pathlib import Path
from types import ModuleType

from ottla.app import App
from ottla.core.errors import ConfigError, OttlaError


def load_app(reference: str) -> App:
    """Load `package.module:name` or `folder/file.py:name`. Without a name, the module's only app.

    OttlaError: there is no such app, or the import failed. A failed import prints its traceback.
    """
    place, _, name = reference.partition(":")
    module = _import(place)
    apps = {key: value for key, value in vars(module).items() if isinstance(value, App)}
    if name in apps:
        return apps[name]
    if not name and len(set(map(id, apps.values()))) == 1:
        return next(iter(apps.values()))
    if not apps:
        file = getattr(module, "__file__", None) or place
        raise ConfigError(f'{file} has no ottla.app.App; create one with app = App("name")')
    choices = " or ".join(f"{place}:{key}" for key in apps)
    fault = f"no ottla.app.App called {name!r}" if name else "several apps"
    raise ConfigError(f"{place} has {fault}; run {choices}")


def _import(place: str) -> ModuleType:
    folder, name = Path.cwd(), place
    if place.endswith(".py"):
        file = Path(os.path.abspath(place))
        if not file.is_file():
            raise ConfigError(f"there is no file {file}")
        folder = next(one for one in file.parents if not (one / "__init__.py").exists())
        name = ".".join(file.relative_to(folder).with_suffix("").parts)
    if not all(name.split(".")):
        raise ConfigError(f"{place!r} is not a module; name the app as in 'ottla run billing:app'")
    sys.path.insert(0, str(folder))
    try:
        return importlib.import_module(name)
    except Exception as error:
        if isinstance(error, ModuleNotFoundError) and f"{name}.".startswith(f"{error.name}."):
            raise ConfigError(
                f"there is no module {name!r} in {folder} or among the installed packages; "
                "for app in billing.py, use 'ottla run billing:app'"
            ) from None
        _print_from_the_module_on(error)
        raise OttlaError(f"cannot import {place}; see the {type(error).__name__} above") from None


def _print_from_the_module_on(error: Exception) -> None:
    trace = error.__traceback__
    while trace is not None and trace.tb_frame.f_code.co_name != "<module>":
        trace = trace.tb_next
    traceback.print_exception(type(error), error, trace)
