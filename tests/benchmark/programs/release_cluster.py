import json
import sys
from tempfile import TemporaryDirectory

from ottla.client import Admin
from ottla.testing import Cluster

partitions = int(sys.argv[1])
# With a folder of its own, a test cluster syncs as a node does by default.
with (
    TemporaryDirectory() as folder,
    Cluster(3, directory=f"{folder}/cluster") as cluster,
    Admin(cluster.bootstrap) as admin,
):
    leaders = {}
    for topic, count in (("1", partitions), ("3", partitions), ("3-wide", 8 * partitions)):
        admin.create_topic(topic, count, int(topic[0]))
        leaders[topic] = [cluster.address(cluster.leader(topic, n)) for n in range(count)]
    print(json.dumps(leaders), flush=True)
    sys.stdin.read()
