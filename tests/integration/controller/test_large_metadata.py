"""Records of the first release that are larger than any is today reach every broker."""

from __future__ import annotations

import asyncio

from controller.generated import metadata_pb2 as pb
from controller.settings import ControllerSettings
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from tests.support.controller.control_plane import CLUSTER, BrokerNode, ControllerNode
from tests.support.controller.memory_metadata_log import MemoryQuorum
from tests.support.waiting import SECONDS_MAX

THROTTLED = "leader.replication.throttled.replicas"
VALUE = ",".join(f"{index}:1" for index in range(700_000))


def old_commands() -> list[pb.Command]:
    """A cluster of the first release, whose topic got a setting of 5 MB."""
    topic = pb.NewTopic(name="t", partition_count=1, replication_factor=1, topic_id=b"t" * 16)
    return [
        pb.Command(activate_controller=pb.ActivateController(controller_id=1, cluster_id=CLUSTER)),
        pb.Command(
            register_broker=pb.RegisterBroker(
                broker_id=9,
                incarnation_id=b"i" * 16,
                cluster_id=CLUSTER,
                directories=[pb.DirectoryReport(directory_id=b"d" * 16)],
            )
        ),
        pb.Command(unfence_broker=pb.UnfenceBroker(broker_id=9, broker_epoch=3)),
        pb.Command(create_topics=pb.CreateTopics(topics=[topic])),
        pb.Command(
            alter_configs=pb.AlterConfigs(
                resource_type="topic",
                resource_name="t",
                changes=[pb.ConfigChange(key=THROTTLED, value=VALUE)],
            )
        ),
    ]


def test_a_large_setting_of_the_first_release_is_delivered_and_can_be_removed() -> None:
    async def test() -> None:
        quorum = MemoryQuorum()
        quorum.elect(1)
        for command in old_commands():
            command.controller_epoch = 1
            quorum.append(command.SerializeToString())
        controller = ControllerNode(quorum, ControllerSettings(1, CLUSTER))
        await controller.start()
        quorum.elect(1)
        broker = await BrokerNode(1, (controller.address,), silence_ms=20_000).start()
        delivered = asyncio.Event()
        broker.cache.subscribe(lambda delta: delivered.set())
        try:
            await delivered.wait()
            assert broker.cache.state.configs["topic", "t"] == {THROTTLED: VALUE}
            removal = [ConfigChange(THROTTLED, ConfigOperation.DELETE)]
            await broker.client.configs.alter("topic", "t", removal, timeout_ms=20_000)
            assert ("topic", "t") not in broker.cache.state.configs
        finally:
            await broker.kill()
            await controller.kill()

    async def bounded() -> None:
        async with asyncio.timeout(SECONDS_MAX):
            await test()

    asyncio.run(bounded())
