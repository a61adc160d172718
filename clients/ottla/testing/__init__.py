"""A real cluster inside a test: brokers as child processes, into which the test can inject faults.

::

    from ottla.testing import Cluster

    with Cluster(brokers=3) as cluster:
        producer = confluent_kafka.Producer({"bootstrap.servers": cluster.bootstrap})
        ...
        cluster.kill(cluster.leader("orders", 0))

There is also a pytest fixture, `ottla_cluster`. Both need the package `ottla-server`, in this
environment or in one of its own.
"""

from ottla.core.errors import ErrorCode
from ottla.testing.cluster import Cluster
from ottla.testing.faults import Fault, RequestFault
from ottla.testing.records import Record
from ottla.testing.waiting import WaitTimeoutError

__all__ = ["Cluster", "ErrorCode", "Fault", "Record", "RequestFault", "WaitTimeoutError"]
