"""Reports on the logs of this broker: their gaps (`ottla.core.health.gaps`), their sizes and
rates of writes, and when their disks are full.
"""

from __future__ import annotations

from functools import partial
from typing import Final

from broker.api.handlers.calls.serving import CallContext, CallHandler
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.permissions import PermissionChecker
from broker.replication.health.disk_forecast import forecast_of
from ottla.protocol.calls import table
from ottla.protocol.calls.activity import ActivityQuestion, DiskForecast, DiskTrend, LeaderActivity
from ottla.protocol.calls.call import NoArguments
from ottla.protocol.calls.lookups import GapQuestion, PartitionGaps
from storage.directories.directory import LogDirectory
from storage.process.slicing import Work, paced, pause

_DESCRIBE_TOPIC_ACCESS: Final = RequiredAccess(Operation.DESCRIBE, ResourceType.TOPIC)


async def report_gaps(context: CallContext, question: GapQuestion) -> tuple[PartitionGaps, ...]:
    return await Work(partial(_gaps_of_replicas, context, question))


def _gaps_of_replicas(context: CallContext, question: GapQuestion) -> tuple[PartitionGaps, ...]:
    """Return the gaps of the replicas that have any, in the topics that the user may describe.

    A follower responds too, because it may have led the partition a moment ago.
    """
    services = context.services
    may_describe = PermissionChecker(services.authorizer, context.session, _DESCRIBE_TOPIC_ACCESS)
    found = []
    for name in paced(dict.fromkeys(question.topics)):
        if not may_describe.covers(name):
            continue
        topic = services.metadata.state.topic_named(name)
        for index in paced(range(0 if topic is None else len(topic.partitions))):
            replica = services.replicas.maybe_partition(name, index)
            if replica is not None and (gaps := replica.consumer_view.gaps):
                starts, ends = tuple(gap.start for gap in gaps), tuple(gap.stop for gap in gaps)
                found.append(PartitionGaps(name, index, starts, ends))
    return tuple(found)


async def report_activity(context: CallContext, question: ActivityQuestion) -> LeaderActivity:
    return await Work(partial(_activity_of_leaders, context, question))


def _activity_of_leaders(context: CallContext, question: ActivityQuestion) -> LeaderActivity:
    """Return the figures of the partitions that this broker leads and the user may describe."""
    services = context.services
    may_describe = PermissionChecker(services.authorizer, context.session, _DESCRIBE_TOPIC_ACCESS)
    wanted = None if question.topics is None else set(question.topics)
    topics, indexes, sizes, record_rates, byte_rates = [], [], [], [], []
    for replica in paced(services.replicas.partitions):
        is_wanted = wanted is None or replica.topic in wanted
        if not (is_wanted and replica.is_leader and may_describe.covers(replica.topic)):
            continue
        if (log := replica.log) is not None:
            record_rate, byte_rate = replica.write_rate.per_second(services.clock.now_ms())
            topics.append(replica.topic)
            indexes.append(replica.index)
            sizes.append(log.size_bytes)
            record_rates.append(round(record_rate, 2))
            byte_rates.append(round(byte_rate, 2))
    return LeaderActivity(
        tuple(topics), tuple(indexes), tuple(sizes), tuple(record_rates), tuple(byte_rates)
    )


async def report_forecasts(
    context: CallContext, arguments: NoArguments
) -> tuple[DiskForecast, ...]:
    directories = context.services.replicas.log_manager.directories
    return await Work(lambda: tuple(map(_forecast_of_directory, directories)))


def _forecast_of_directory(directory: LogDirectory) -> DiskForecast:
    if directory.offline:
        return DiskForecast(directory.path)
    if directory.free_space.full:
        return DiskForecast(directory.path, DiskTrend.FULL, full_in_ms=0)
    samples = directory.free_space.last_hour()
    pause(len(samples))
    return forecast_of(directory.path, samples)


HANDLERS = (
    CallHandler(table.LOGS_FORECAST, report_forecasts),
    CallHandler(table.LOGS_ACTIVITY, report_activity),
    CallHandler(table.LOGS_GAPS, report_gaps),
)
