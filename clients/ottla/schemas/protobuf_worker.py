"""The program that runs protoc for `protobuf_compiler`. It imports nothing of Ottla.

Arguments: the folder that contains `grpc_tools`, and the seconds that one file may take.
Each line of input is a JSON list: a folder, and protoc's arguments. protoc runs in that folder.
The response is the line `started`, protoc's messages, and the line `exit` with its exit code.
"""

from __future__ import annotations

import faulthandler
import importlib
import json
import os
import sys
from typing import Final

_IDLE_SECONDS_MAX: Final = 60


def main(libraries: str, seconds_max: float) -> None:
    sys.path.append(libraries)
    protoc = importlib.import_module("grpc_tools.protoc")
    nowhere = os.open(os.devnull, os.O_WRONLY)
    while True:
        # This timer ends the process. faulthandler runs it without the GIL or signals, so it also
        # works while protoc is running.
        faulthandler.dump_traceback_later(_IDLE_SECONDS_MAX, exit=True, file=nowhere)
        if not (line := sys.stdin.buffer.readline()):
            return
        faulthandler.dump_traceback_later(seconds_max, exit=True, file=nowhere)
        folder, *arguments = json.loads(line)
        os.chdir(folder)
        os.write(1, b"started\n")
        code = protoc.main(["protoc", *arguments])
        os.chdir(libraries)  # Windows cannot delete a folder that is in use.
        os.write(1, b"exit %d\n" % code)


if __name__ == "__main__":
    main(sys.argv[1], float(sys.argv[2]))
