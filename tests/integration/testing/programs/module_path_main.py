import sys

sys.path += sys.argv[1:]
from ottla.testing import Cluster

with Cluster(brokers=1) as cluster:
    cluster.fresh_topic()
