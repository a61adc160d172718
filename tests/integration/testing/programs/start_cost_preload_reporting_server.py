import pathlib
import sys

import ottla_server

report = sys.argv.pop(1)
ottla_server.add_to_path()
import broker.api.handlers as handlers


async def preload():
    pathlib.Path(report).touch()


handlers.preload_handlers = preload
ottla_server.main()
