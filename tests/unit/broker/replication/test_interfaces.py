from __future__ import annotations

from broker.replication.interfaces import partition_view_of
from broker.replication.state.progress import PartitionView
from controller.metadata.state import PartitionMetadata


def test_the_view_of_metadata() -> None:
    info = PartitionMetadata(bytes(16), 4, (1, 2, 3), (1, 2), None, 7, 9)
    assert partition_view_of(info) == PartitionView(None, 7, 9, (1, 2, 3), (1, 2))
