import importlib
import os
import pkgutil
import sys

import ottla_server

ottla_server.add_to_path()
for name in [
    "broker",
    "controller",
    "storage",
    "ottla.cli",
    "ottla.client",
    "ottla.schemas",
    "ottla.tools",
]:
    for module in pkgutil.walk_packages(importlib.import_module(name).__path__, f"{name}."):
        if not module.name.endswith("__main__"):
            importlib.import_module(module.name)
for name, module in list(sys.modules.items()):
    bytecode = getattr(getattr(module, "__spec__", None), "cached", None) or ""
    if bytecode.startswith(sys.prefix) and not os.path.exists(bytecode):
        print(name)
