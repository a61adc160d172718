from http.client import HTTPConnection

from ottla.testing import Cluster

with Cluster(brokers=1) as cluster:
    cluster.restart(1)  # without the launcher
    http = HTTPConnection(cluster.http_address(1), timeout=90)  # a child of the node responds
    http.request("GET", f"/v1/topics/{cluster.fresh_topic()}")
    assert http.getresponse().status == 200
