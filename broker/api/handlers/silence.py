"""Reports how long a consumer has been idle, as pseudo-settings of its group in DescribeConfigs.

The name of such an entry identifies a client and a partition (`ottla.core.health.silence`). The
value has the time since the client's last fetch, which is its *silence*. The group's coordinator
adds the times since the last offset commit and the last assignment.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from broker.api.configs.entries import node_status_entry
from broker.api.security.access import Operation, ResourceType
from ottla.core.health.silence import ConsumerIdleTimes, ConsumerPartitionKey
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices
lazy from broker.api.security.session import Session
lazy from ottla.protocol.messages.describe_configs_response import DescribeConfigsResourceResult


def consumer_idle_time_entries(
    services: BrokerServices, session: Session, group_id: str, names: Iterable[str]
) -> Iterator[DescribeConfigsResourceResult]:
    """Yield an entry for each of `names` that asks for a consumer's idle times.

    The entries need Describe on the group and on the topic, as OffsetFetch does. An entry is left
    out, like an unknown name, if a right is missing.
    """
    allows, sessions = services.authorizer.allows, services.fetch_sessions
    by_fetcher = None
    for name in paced(names):
        client_partition = ConsumerPartitionKey.named(name)
        if client_partition is None or not (
            allows(session, Operation.DESCRIBE, ResourceType.GROUP, group_id)
            and allows(session, Operation.DESCRIBE, ResourceType.TOPIC, client_partition.topic)
        ):
            continue
        if (topic_id := services.metadata.state.topic_ids.get(client_partition.topic)) is None:
            continue
        if by_fetcher is None:
            by_fetcher = sessions.sessions_by_fetcher()
        fetcher = client_partition.client_id, client_partition.host
        keys = (
            (client_partition.topic, client_partition.partition),
            (topic_id, client_partition.partition),
        )
        fetch_ms = sessions.silent_ms(
            fetcher, by_fetcher.get(fetcher, ()), keys, services.clock.now_ms()
        )
        yield node_status_entry(
            name,
            _measure_consumer_idle_times(services, group_id, client_partition, fetch_ms).encode(),
        )


def _measure_consumer_idle_times(
    services: BrokerServices, group_id: str, client_partition: ConsumerPartitionKey, fetch_ms: int
) -> ConsumerIdleTimes:
    """Return `fetch_ms` with the ages of the last commit and assignment.

    The two ages are known only if this broker is the group's coordinator.
    """
    coordinator_partition = services.groups.partition_of(group_id)
    # The coordinator's state for the group's partition, or None if it is not loaded here.
    machine = (
        None
        if coordinator_partition is None
        else services.groups.runtime.active_state_machine(coordinator_partition.index)
    )
    if machine is None:
        return ConsumerIdleTimes(fetch_ms, None)

    def age_ms(timestamp_ms: int | None) -> int | None:
        return (
            None if timestamp_ms is None else max(services.clock.timestamp_ms() - timestamp_ms, 0)
        )

    committed = (
        machine.offsets.of_group(group_id)
        .get(client_partition.topic, {})
        .get(client_partition.partition)
    )
    group = machine.groups.get(group_id)
    return ConsumerIdleTimes(
        fetch_ms,
        commit_ms=None if committed is None else age_ms(committed.commit_timestamp_ms),
        assignment_ms=None if group is None else age_ms(group.assigned_timestamp_ms),
    )
