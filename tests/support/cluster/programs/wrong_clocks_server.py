import os
import runpy
import time

real_ns = time.time_ns


def time_ns():
    try:  # a node runs in its own folder
        return real_ns() + int(os.readlink("clock-shift")) * 10**9
    except OSError:
        return real_ns()


time.time_ns = time_ns
runpy.run_module("ottla_server", run_name="__main__")
