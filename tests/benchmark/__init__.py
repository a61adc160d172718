"""Lets every benchmark stop its nodes and remove its files at SIGTERM, as it does at Ctrl-C.

By default, SIGTERM ends Python without running any `finally` block. Python imports this file before
each `python -m tests.benchmark.NAME`, so a benchmark needs no handler of its own.
"""

import os
import signal
import sys


def _interrupt_once(_number: int, _frame: object) -> None:
    """Raise KeyboardInterrupt, and ignore further SIGTERMs, which would interrupt the cleanup.

    A signal to a process group arrives several times, because make and the runner forward theirs.
    """
    signal.signal(signal.SIGTERM, lambda *_: None)  # new processes would inherit SIG_IGN
    raise KeyboardInterrupt


# The first argument is "-m" only while Python locates the module that it will run. A test that
# imports a part of a benchmark therefore keeps its own handler.
if sys.argv[0] == "-m":
    signal.signal(signal.SIGTERM, _interrupt_once)
    # A forked child must not run its parent's cleanup.
    os.register_at_fork(after_in_child=lambda: signal.signal(signal.SIGTERM, signal.SIG_DFL))
