import sys

from ottla.testing import Cluster

with Cluster(1) as cluster:
    print(cluster.bootstrap, flush=True)
    for line in sys.stdin:
        getattr(cluster, line.strip())(1)
        print(cluster.bootstrap, flush=True)
