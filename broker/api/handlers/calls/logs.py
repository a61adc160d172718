"""Reports the gaps of the logs on this broker (`ottla.core.health.gaps`)."""

from __future__ import annotations

from functools import partial
from typing import Final

from broker.api.handlers.calls.serving import CallContext, CallHandler
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.permissions import PermissionChecker
from ottla.protocol.calls import table
from ottla.protocol.calls.lookups import GapQuestion, PartitionGaps
from storage.process.slicing import Work, paced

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


HANDLERS = (CallHandler(table.LOGS_GAPS, report_gaps),)
