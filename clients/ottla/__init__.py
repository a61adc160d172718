"""Ottla: a replicated event-streaming cluster that speaks Apache Kafka's wire protocol."""

import sys
from importlib.machinery import ModuleSpec

__version__ = "0.8.0"


class _MovedModuleFinder:
    """An import hook that keeps the old import paths of moved modules working.

    It is last in `sys.meta_path`, so Python only calls it for a module that has no file.
    """

    @staticmethod
    def find_spec(name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if not name.startswith("ottla."):
            return None
        from ottla.moved import old_module_spec

        return old_module_spec(name)


sys.meta_path.append(_MovedModuleFinder())
