"""The program of a local node: ``python -I run_ottla_server.py FOLDERS ARGUMENT…``.

FOLDERS is a JSON list, from `installation.library_folders`. These folders are put after the
standard library on the module path, and before the interpreter's own site-packages, which may have
other versions of the same libraries.
"""

import json
import site
import sys
from importlib import import_module
from itertools import takewhile

if __name__ == "__main__":
    folders = json.loads(sys.argv.pop(1))
    standard_library = takewhile(lambda path: path not in site.getsitepackages(), sys.path)
    sys.path[:] = dict.fromkeys([*standard_library, *folders, *sys.path])
    import_module("ottla_server").main()
