import sys
from tempfile import TemporaryDirectory

from ottla.testing import Cluster

# With a folder of its own, a test cluster syncs as a node does by default.
with TemporaryDirectory() as folder, Cluster(1, directory=f"{folder}/cluster") as cluster:
    print(cluster.bootstrap, flush=True)
    for line in sys.stdin:
        getattr(cluster, line.strip())(1)
        print(cluster.bootstrap, flush=True)
