import pathlib
import sys

source = pathlib.Path(sys.argv[-1])
assert source.with_suffix(".pxd").exists()
source.with_suffix(".c").touch()
