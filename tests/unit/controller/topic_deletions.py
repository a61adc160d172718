"""Commands that delete and undelete a topic in a cluster's state."""

from __future__ import annotations

from controller.generated import metadata_pb2 as pb
from tests.support.controller.cluster_states import Cluster


def delete(cluster: Cluster, name: str = "t", undelete_ms: int = 100) -> pb.TopicResult:
    command = pb.DeleteTopics(
        topics=[pb.TopicName(name=name)], timestamp_ms=1000, undelete_ms=undelete_ms
    )
    return cluster.do(delete_topics=command).topics[0]


def undelete(cluster: Cluster, topic_id: bytes, name: str = "t", former: str = "t") -> pb.Result:
    return cluster.do(
        undelete_topic=pb.UndeleteTopic(topic_id=topic_id, deleted_name=former, name=name)
    )
