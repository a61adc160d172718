from __future__ import annotations

import asyncio

import pytest

from broker.control import archive_admin
from broker.control.archive_admin import ArchiveAdmin
from broker.control.metadata_cache import MetadataCache, MetadataDelta
from broker.control.requests import TopicToRestore
from controller.metadata.state import TOPIC, ArchiveHead, RestoreReleased
from ottla.core.errors import ProtocolError
from tests.support.broker.deciding_controller import DecidingController
from tests.support.controller.cluster_states import Cluster
from tests.unit.controller.archive_states import ID, restore


def topic(name: str) -> TopicToRestore:
    return TopicToRestore(name, name.encode() * 16, 2, 1, {}, 3, "m", ID, is_download=False)


def test_every_call_bears_a_lost_response() -> None:
    controller = DecidingController()
    controller.repeat = True
    admin = ArchiveAdmin(controller, controller.cache)  # type: ignore[arg-type]

    async def calls() -> None:
        await admin.commit(1, "first")
        await admin.commit(2, "second")
        await admin.restore_topics([topic("t"), topic("u")], 77)
        await admin.delete_before({(ID, 1): 4})
        await admin.finish_restores([ID])
        await admin.release([ID])

    asyncio.run(calls())
    state = controller.cache.state
    assert (state.archive_head, state.next_producer_id) == (ArchiveHead(2, "second"), 77)
    assert (state.archive_floors, [*state.restores]) == ({(ID, 1): 4}, [b"u" * 16])


def test_a_restore_of_several_commands_begins_only_if_all_are_valid(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(archive_admin, "PARTITIONS_PER_COMMAND_MAX", 3)
    controller = DecidingController()
    controller.cluster.topic("c", [1])
    admin = ArchiveAdmin(controller, controller.cache)  # type: ignore[arg-type]
    with pytest.raises(ProtocolError, match="'c' already exists"):
        asyncio.run(admin.restore_topics([topic("a"), topic("b"), topic("c")], 0))
    asyncio.run(admin.restore_topics([topic("a")], 0, validate_only=True))
    assert [*controller.cluster.state.topic_ids] == ["c"]
    asyncio.run(admin.restore_topics([topic("a"), topic("b")], 0))
    assert [*controller.cluster.state.topic_ids] == ["c", "a", "b"]


def test_a_release_counts_as_a_change_of_the_topics_settings() -> None:
    cluster, cache = Cluster(1), MetadataCache()
    restore(cluster, {"t": ID})
    cache.install(cluster.state, 1, 1)
    deltas: list[MetadataDelta] = []
    cache.subscribe(deltas.append)
    cache.apply([RestoreReleased(ID)], 2, 1)
    assert deltas[0].configs == {(TOPIC, "t")}
