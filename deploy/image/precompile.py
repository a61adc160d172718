"""Imports what a container imports when it starts, so that the image contains the compiled code.

Python's image has no bytecode of the standard library, and the image's user cannot write any.
Without this step, each start compiles about 100 modules and the methods of all dataclasses.
"""

from importlib import import_module

from ottla_server import add_to_path

from ottla.core.system.dataclass_cache import cached_dataclasses

add_to_path()
with cached_dataclasses("main"):
    import_module("ottla_server.container.start")  # and broker.main
import_module("broker.node.launcher").preload_server_modules()
with cached_dataclasses("cli", module_prefix="ottla."):
    import_module("ottla.cli.main")
# Health checks start these programs every few seconds. nc.py needs getopt, and `-m` needs runpy.
for name in ("ottla_server.container.tools", "getopt", "runpy", "tempfile"):
    import_module(name)
