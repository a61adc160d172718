"""Ottla: a replicated event-streaming cluster that speaks Apache Kafka's wire protocol."""

import sys
from importlib.machinery import ModuleSpec

__version__ = "0.6.0"


class _MovedModuleFinder:
    """Finds released modules that have moved. It is the last finder, so imports of files that
    exist never reach it."""

    @staticmethod
    def find_spec(name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if not name.startswith("ottla."):
            return None
        from ottla.moved import old_module_spec

        return old_module_spec(name)


sys.meta_path.append(_MovedModuleFinder())
