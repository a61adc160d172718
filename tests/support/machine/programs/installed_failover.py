from ottla.client import Consumer, Producer
from ottla.testing import Cluster

COMPACTED = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0, "segment.ms": 3_600_000}


def write(cluster, topic, keys, value):
    with Producer(cluster.bootstrap, compression="lz4") as producer:
        for key in keys:
            producer.send(topic, value, b"%d" % key)
    return {b"%d" % key: value for key in keys}


with Cluster(brokers=3) as cluster:
    topic = cluster.fresh_topic(partitions=1, replication_factor=3, settings=COMPACTED)
    acknowledged = write(cluster, topic, range(600), b"first")
    acknowledged |= write(cluster, topic, range(300), b"second")
    leader = cluster.leader(topic, 0)
    cluster.kill(leader)
    acknowledged |= write(cluster, topic, range(500, 700), b"third")
    cluster.start(leader)
    cluster.wait_in_sync(topic)
    cluster.advance(hours=2)  # compacts the topic
    records = []
    with Consumer(cluster.bootstrap) as consumer:
        consumer.assign_topic(topic, "earliest")
        for record in consumer.records(idle_seconds=60.0):
            records.append((record.key, record.value))
            if record.key == b"699":
                break
    assert sorted(records) == sorted(acknowledged.items())
    print(*(cluster.log(node) for node in cluster.node_ids))
