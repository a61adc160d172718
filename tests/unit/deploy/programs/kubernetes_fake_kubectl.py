#!/usr/bin/env python3
import pathlib
import shutil
import sys

if sys.argv[1] == "apply":
    assert sys.argv[2:] == ["-n", "streams", "-f", "-"], sys.argv
    sys.exit(sys.stdin.read() != "a secret")
assert sys.argv[1:4] == ["create", "secret", "generic"], sys.argv
folder = pathlib.Path(__file__).parents[1] / "stored" / sys.argv[4]
folder.mkdir(parents=True, exist_ok=True)
for option in sys.argv[5:]:
    if option.startswith("--from-file="):
        _, name, source = option.split("=")
        shutil.copy(source, folder / name)
print("a secret", end="")
