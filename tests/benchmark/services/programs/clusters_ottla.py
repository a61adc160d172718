import json
import sys

from ottla.testing import Cluster

with Cluster(3, start_seconds_max=180, **json.loads(sys.argv[1])) as cluster:
    pids = [cluster.pid(node_id) for node_id in cluster.node_ids]
    found = [cluster.client_config, pids, str(cluster.directory)]
    print(json.dumps(found), flush=True)
    sys.stdin.read()
