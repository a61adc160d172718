"""The tools of Kafka's images, as far as health checks and init containers use them.

Each sends real requests, and fails if the cluster does not respond. The output has the form of
Kafka's, because scripts search it.
"""

# ruff: noqa: T201
from __future__ import annotations

import argparse
import random
import re
import select
import sys
from collections.abc import Callable, Sequence
from typing import Final

from ottla.client.admin import Admin
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.client.errors import ClientError
from ottla.client.model import TopicDescription
from ottla.core.errors import ConfigError, ErrorCode, ProtocolError
from ottla.core.identifiers import random_uuid, uuid_text
from ottla.core.text.terminal_input import untruncated_input
from ottla_server.container.options import ToolParser, connect


def run(name: str, arguments: Sequence[str]) -> None:
    if name in REPLACED:
        raise ConfigError(f"this image has no {name}; use {REPLACED[name]} when the broker runs")
    TOOLS[name](arguments)


def _run_kafka_topics(arguments: Sequence[str]) -> None:
    parser = ToolParser("kafka-topics", "ottla topic")
    actions = parser.add_mutually_exclusive_group(required=True)
    for action in ("--list", "--describe", "--create", "--alter", "--delete"):
        actions.add_argument(action, action="store_true")
    parser.flags("--if-not-exists", "--if-exists", "--exclude-internal")
    parser.add_argument("--topic")
    parser.add_argument("--partitions", type=int, default=-1)
    parser.add_argument("--replication-factor", type=int, default=-1)
    parser.add_argument("--config", action="append", type=_parse_name_value, default=[])
    options = parser.parse(arguments)
    if not (options.topic or options.list or options.describe):
        parser.error("--topic is missing")
    if not options.create and (options.config or options.replication_factor != -1):
        parser.error("--config and --replication-factor need --create")
    with connect(options) as admin:
        if options.create:
            _create_topic(admin, options)
            return
        for topic in _matching_topics(admin, options):
            if options.list:
                print(topic.name)
            elif options.describe:
                _describe_topic(admin, topic)
            elif options.alter:
                admin.create_partitions(topic.name, options.partitions)
            else:
                admin.delete_topic(topic.name)


def _parse_name_value(text: str) -> tuple[str, str]:
    name, separator, value = text.partition("=")
    if not separator:
        raise argparse.ArgumentTypeError("expected NAME=VALUE")
    return name, value


def _create_topic(admin: Admin, options: argparse.Namespace) -> None:
    try:
        admin.create_topic(
            options.topic, options.partitions, options.replication_factor, dict(options.config)
        )
        print(f"Created topic {options.topic}.")
    except ProtocolError as error:
        if not (options.if_not_exists and error.code == ErrorCode.TOPIC_ALREADY_EXISTS):
            raise


def _matching_topics(admin: Admin, options: argparse.Namespace) -> list[TopicDescription]:
    """Return the topics that --topic selects.

    --topic is a regular expression, unless it is a valid name: a.b must not delete a-b.
    """
    topics = admin.list_topics(internal=not (options.exclude_internal or options.delete))
    if not options.topic:
        return topics
    try:
        is_name = re.fullmatch(r"[\w.,-]+", options.topic)
        text = re.escape(options.topic) if is_name else options.topic
        pattern = re.compile(text.replace(",", "|"))
    except re.error as error:
        raise ConfigError(f"--topic is no regular expression: {error}") from None
    matching = [topic for topic in topics if pattern.fullmatch(topic.name)]
    if not (matching or options.list or options.if_exists):
        raise ClientError(f"topic '{options.topic}' does not exist")
    return matching


def _describe_topic(admin: Admin, topic: TopicDescription) -> None:
    entries = admin.describe_configs(ConfigResource(ResourceKind.TOPIC, topic.name))
    print(
        f"Topic: {topic.name}\tTopicId: {uuid_text(topic.topic_id)}",
        f"PartitionCount: {len(topic.partitions)}\tReplicationFactor: {topic.replication_factor}",
        "Configs: "
        + ",".join(f"{entry.name}={entry.value}" for entry in entries if not entry.is_default),
        sep="\t",
    )
    for partition in topic.partitions:
        print(
            f"\tTopic: {topic.name}\tPartition: {partition.index}",
            f"Leader: {str(partition.leader_id).lower()}",
            f"Replicas: {','.join(map(str, partition.replicas))}",
            f"Isr: {','.join(map(str, partition.isr))}",
            sep="\t",
        )


def _run_api_versions(arguments: Sequence[str]) -> None:
    """List the brokers, without their versions."""
    with connect(ToolParser("kafka-broker-api-versions", "ottla status").parse(arguments)) as admin:
        for broker in admin.describe_cluster().brokers:
            rack = broker.rack or "null"
            print(f"{broker.host}:{broker.port} (id: {broker.broker_id} rack: {rack})")


def _run_kafka_cluster(arguments: Sequence[str]) -> None:
    parser = ToolParser("kafka-cluster", "ottla status")
    parser.add_argument("action", choices=["cluster-id"])
    parser.add_argument("--config", dest="command_config")
    with connect(parser.parse(arguments)) as admin:
        print(f"Cluster ID: {admin.describe_cluster().cluster_id}")


def _run_metadata_quorum(arguments: Sequence[str]) -> None:
    parser = ToolParser("kafka-metadata-quorum", "ottla quorum")
    parser.add_argument("action", choices=["describe"])
    parser.flags("--status")
    with connect(parser.parse(arguments)) as admin:
        quorum = admin.describe_quorum()
        print(f"ClusterId:              {admin.describe_cluster().cluster_id}")
        print(f"LeaderId:               {quorum.leader_id}")
        print(f"LeaderEpoch:            {quorum.leader_epoch}")
        print(f"HighWatermark:          {quorum.high_watermark}")
        print(f"CurrentVoters:          {[voter.node_id for voter in quorum.voters]}")


def _run_consumer_groups(arguments: Sequence[str]) -> None:
    from ottla.cli.terminal.output import visible

    parser = ToolParser("kafka-consumer-groups", "ottla group")
    parser.add_argument("--list", action="store_true", required=True)
    with connect(parser.parse(arguments)) as admin:
        for group in admin.list_groups():
            print(visible(group.group_id) if sys.stdout.isatty() else group.group_id)


def _run_confluent_cub(arguments: Sequence[str]) -> None:
    if "zk-ready" in arguments[:1]:
        print("Ottla needs no ZooKeeper, so there is nothing to wait for.")
        return
    parser = ToolParser("cub", "ottla status")
    parser.add_argument("action", choices=["kafka-ready"])
    parser.add_argument("brokers", type=int)
    parser.add_argument("seconds", type=float)
    options = parser.parse(arguments)
    connect(options, options.brokers, options.seconds).close()


def _run_console_producer(arguments: Sequence[str]) -> None:
    from ottla.client.producer import Producer

    parser = ToolParser("kafka-console-producer", "ottla produce")
    parser.add_argument("--topic", required=True)
    parser.add_argument(
        "--property", "--reader-property", action="append", type=_parse_name_value, default=[]
    )
    options = parser.parse(arguments)
    properties = dict(options.property)
    has_keys = properties.pop("parse.key", "").lower() == "true"
    separator = properties.pop("key.separator", "\t").encode()
    if properties or not separator:
        parser.error("--property can only set parse.key, and a key.separator that is not empty")
    connect(options).close()
    with (
        untruncated_input(sys.stdin.buffer) as stream,
        Producer(options.bootstrap_server, security=options.security) as producer,
    ):
        for number, line in enumerate(stream, 1):
            key, value = None, line.rstrip(b"\r\n")
            if has_keys:
                key, found, value = value.partition(separator)
                if not found:
                    raise ConfigError(f"line {number} has no key.separator")
            producer.send(options.topic, value, key)
            if stream.isatty() or not select.select([stream], [], [], 0)[0]:
                producer.flush()  # the next line may never come


def _run_kafka_storage(arguments: Sequence[str]) -> None:
    match arguments:
        case ["random-uuid"]:
            print(uuid_text(random_uuid(random.SystemRandom())))
        case ["format", *rest] if not any(
            argument.startswith(("--add-scram", "-S")) for argument in rest
        ):
            print("Nothing to format: Ottla prepares its folders at the first start.")
        case _:
            raise ConfigError(
                "kafka-storage: this image has only random-uuid, and format without --add-scram; "
                "create users with 'ottla user add'"
            )


def _skip_zookeeper_start(_: Sequence[str]) -> None:
    print("Ottla needs no ZooKeeper, so none is started.")


TOOLS: Final[dict[str, Callable[[Sequence[str]], None]]] = {
    "cub": _run_confluent_cub,
    "kafka-broker-api-versions": _run_api_versions,
    "kafka-cluster": _run_kafka_cluster,
    "kafka-console-producer": _run_console_producer,
    "kafka-consumer-groups": _run_consumer_groups,
    "kafka-metadata-quorum": _run_metadata_quorum,
    "kafka-storage": _run_kafka_storage,
    "kafka-topics": _run_kafka_topics,
    "zookeeper-server-start": _skip_zookeeper_start,
}
REPLACED: Final = {
    "kafka-acls": "'ottla acl'",
    "kafka-configs": "'ottla config set', 'ottla quota set' or 'ottla user add'",
    "kafka-console-consumer": "'ottla consume'",
}
"""The tools of Kafka that the image lacks, each with the commands of Ottla to use instead."""
