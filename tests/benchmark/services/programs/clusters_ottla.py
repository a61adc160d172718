import json
import sys
from tempfile import TemporaryDirectory

from ottla.testing import Cluster

# With a folder of its own, a test cluster syncs as a node does by default.
with (
    TemporaryDirectory() as folder,
    Cluster(
        3, directory=f"{folder}/cluster", start_seconds_max=180, **json.loads(sys.argv[1])
    ) as cluster,
):
    pids = [cluster.pid(node_id) for node_id in cluster.node_ids]
    found = [cluster.client_config, pids, str(cluster.directory)]
    print(json.dumps(found), flush=True)
    sys.stdin.read()
