import subprocess
import sys
import time
from pathlib import Path

from tests.chaos.namespaces import Network

folder = Path(sys.argv[1])
with Network(2, folder) as network:
    (folder / "disk").mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", str(folder / "disk")], check=True)
    with network.inside(1):
        left = subprocess.Popen(["sleep", "600"])
    print(network.run, left.pid, flush=True)
    time.sleep(600)
