"""The entries of DescribeConfigs that show whether a member reads (`ottla.core.health.silence`)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from broker.api.configs.entries import report_entry
from broker.api.security.access import Operation, ResourceType
from ottla.core.health.silence import ClientPartition, ConsumerIdleTimes
from storage.process.slicing import paced

if TYPE_CHECKING:
    from broker.api.handlers.services import BrokerServices
    from broker.api.security.session import Session
    from ottla.protocol.messages.describe_configs_response import DescribeConfigsResourceResult


def silence_entries(
    services: BrokerServices, session: Session, group_id: str, names: Iterable[str]
) -> Iterator[DescribeConfigsResourceResult]:
    """Yield the entries among `names` that show whether a member reads.

    They need Describe on the group and on the topic, as OffsetFetch does. An entry is left out,
    like an unknown name, if a right is missing.
    """
    allows, sessions = services.authorizer.allows, services.fetch_sessions
    by_fetcher = None
    for name in paced(names):
        reading = ClientPartition.named(name)
        if reading is None or not (
            allows(session, Operation.DESCRIBE, ResourceType.GROUP, group_id)
            and allows(session, Operation.DESCRIBE, ResourceType.TOPIC, reading.topic)
        ):
            continue
        if (topic_id := services.metadata.state.topic_ids.get(reading.topic)) is None:
            continue
        if by_fetcher is None:
            by_fetcher = sessions.by_fetcher()
        fetcher = reading.client_id, reading.host
        keys = (reading.topic, reading.partition), (topic_id, reading.partition)
        fetch_ms = sessions.silent_ms(
            fetcher, by_fetcher.get(fetcher, ()), keys, services.clock.now_ms()
        )
        yield report_entry(name, _measure_silence(services, group_id, reading, fetch_ms).encode())


def _measure_silence(
    services: BrokerServices, group_id: str, reading: ClientPartition, fetch_ms: int
) -> ConsumerIdleTimes:
    """Combine the time since the last fetch with what only the group's coordinator knows."""
    owner = services.groups.partition_of(group_id)
    machine = None if owner is None else services.groups.runtime.machine_at(owner.index)
    if machine is None:
        return ConsumerIdleTimes(fetch_ms, None)

    def age_ms(timestamp_ms: int | None) -> int | None:
        return (
            None if timestamp_ms is None else max(services.clock.timestamp_ms() - timestamp_ms, 0)
        )

    committed = machine.offsets.of_group(group_id).get(reading.topic, {}).get(reading.partition)
    group = machine.groups.get(group_id)
    return ConsumerIdleTimes(
        fetch_ms,
        commit_ms=None if committed is None else age_ms(committed.commit_timestamp_ms),
        assignment_ms=None if group is None else age_ms(group.assigned_timestamp_ms),
    )
