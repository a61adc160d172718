import json
import sys

from ottla.client import Admin
from ottla.testing import Cluster

partitions = int(sys.argv[1])
with Cluster(3) as cluster, Admin(cluster.bootstrap) as admin:
    leaders = {}
    for topic, count in (("1", partitions), ("3", partitions), ("3-wide", 8 * partitions)):
        admin.create_topic(topic, count, int(topic[0]))
        leaders[topic] = [cluster.address(cluster.leader(topic, n)) for n in range(count)]
    print(json.dumps(leaders), flush=True)
    sys.stdin.read()
