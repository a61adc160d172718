"""A server that lists the modules which its event loop imports after the preloading."""

import asyncio
import os
import pathlib
import sys
import traceback

import ottla_server

report = pathlib.Path(sys.argv.pop(1), str(os.getpid()))
ottla_server.add_to_path()
import broker.api.handlers as handlers


class Reporter:
    """A finder that finds nothing. Python asks it for every module that is not loaded yet."""

    def find_spec(self, name, path, target=None):
        callers = [frame for frame, _ in traceback.walk_stack(sys._getframe(1))]
        is_nested = any(frame.f_code.co_name == "exec_module" for frame in callers)
        if asyncio._get_running_loop() is not None and not is_nested:
            caller = next(frame for frame in callers if "importlib" not in frame.f_code.co_filename)
            with report.open("a") as file:
                print(f"{name} in {caller.f_code.co_qualname}", file=file)


async def preload(preload_handlers=handlers.preload_handlers):
    await preload_handlers()
    sys.meta_path.insert(0, Reporter())
    report.touch()


handlers.PRELOAD_DELAY_SECONDS = handlers.PRELOAD_PAUSE_SECONDS = 0
handlers.preload_handlers = preload
ottla_server.main()
