import atexit
import importlib
import sys

compiled = []


def count(event, arguments):
    if event == "compile" and "def __create_fn__" in str(arguments[0])[:30]:
        compiled.append(arguments)


sys.addaudithook(count)
atexit.register(lambda: print(len(compiled)))
importlib.import_module(f"ottla.cli.{sys.argv.pop(1)}").main()
