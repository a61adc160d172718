"""Stores the committed offsets of mirrored topics, which are copied from a source cluster.

The mirror link's code for offsets is in broker/mirror/syncing/groups.py. A *turn* collects the
records to append.

A *period* is a number that identifies one stretch of time in which a topic is mirrored. If a local
client commits a different offset during that time, the offset is stored with the period, and the
link does not overwrite it. Reversing a link begins a new period, so the link then overwrites the
commits of earlier periods. The clocks of the two clusters are never compared.

To *renew* an offset is to write it again with the current time, so that it neither expires nor
becomes idle (idle_groups.py). The link renews the offsets that still exist in the source, and the
other offsets age as usual. The link regularly *confirms* that it has copied all offsets of a topic.
If the confirmations stop, the source may be down and a failover may follow, so the retention check
renews all offsets of the topic.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from broker.coordinators.groups.group import Group
from broker.coordinators.groups.kind import GroupContext
from broker.coordinators.groups.offsets import OffsetStore
from broker.coordinators.groups.pending import PendingTransactionalOffsets
from broker.coordinators.groups.settings import IDLE_MS
from broker.coordinators.groups.stored import CommittedOffset, OffsetRecord, Record
from broker.coordinators.runtime.machine import DecisionEffects
from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.slicing import paced

RENEWALS_PER_RETENTION_PERIOD: Final = 8


class MirroredOffsetUpdate(NamedTuple):
    """A committed offset from the source cluster, with the period in which the link read it."""

    topic: str
    partition: int
    period: int
    offset: int
    metadata: str
    end_offset: int
    """The end offset of the local partition. A consumer beyond it would reset its position."""

    def capped_offset(self, present: int | None) -> int:
        """Return the source's offset, capped at `end_offset` or `present`, whichever is larger.

        `present` is the offset that is stored locally. A new partition leader may report a lower
        end for a moment. That must not rewind a group.
        """
        return min(self.offset, max(self.end_offset, present or 0))


class MirroredOffsets:
    """Copies and renews mirrored offsets for the groups of one partition of __consumer_offsets."""

    def __init__(
        self, store: OffsetStore, pending: PendingTransactionalOffsets, surroundings: GroupContext
    ) -> None:
        self._store = store
        self._pending = pending
        self._topics = surroundings.topics
        retention_ms = surroundings.settings.offsets_retention_ms or IDLE_MS
        self._renewal_ms = retention_ms // RENEWALS_PER_RETENTION_PERIOD
        self._confirmed: dict[str, int] = {}
        """The wall time at which the link had copied all offsets of each topic."""

    def copy(
        self, group: Group, copies: Sequence[MirroredOffsetUpdate], turn: DecisionEffects[Record]
    ) -> bool:
        """Append a record for each copied offset that has changed or is due for renewal.

        An offset is not overwritten if a local client uses it: the group subscribes to the topic,
        an open transaction contains the offset, or a client committed it in this period. Returns
        False if such an offset differs from the source's, or if the group is a share group.

        Raises COORDINATOR_LOAD_IN_PROGRESS if a topic is not mirrored in that period.
        """
        view, timestamp_ms = self._topics(), turn.moment.timestamp_ms
        if any(view.mirror_period_by_topic.get(copy.topic) != copy.period for copy in copies):
            raise ProtocolError(
                ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, "the state of a mirrored topic has changed"
            )
        if group.kind == "share":
            return False
        in_use = group.topics_in_use()
        stored, matches_source = self._store.of_group(group.group_id), True
        pending = self._pending.of_group(group.group_id)
        for copy in paced(copies):
            topic_id = view.topics[copy.topic][0]
            new = old = stored.get(copy.topic, {}).get(copy.partition)
            if old is not None and old.topic_id != topic_id:
                new = old = None
            is_pending = (copy.topic, copy.partition) in pending
            is_subscribed = in_use is None or copy.topic in in_use
            if (
                is_pending
                or is_subscribed
                or (old is not None and old.mirror_period == copy.period)
            ):
                matches_source &= old is not None and old.offset == copy.offset
            else:
                offset = copy.capped_offset(None if old is None else old.offset)
                if old is None or (old.offset, old.metadata) != (offset, copy.metadata):
                    # A leader epoch of the source means nothing here.
                    new = CommittedOffset(offset, -1, copy.metadata, timestamp_ms, None, topic_id)
            if new is not None and not is_pending:
                new = self._renew_if_due(new, timestamp_ms)
                if new is not old:
                    turn.append(OffsetRecord(group.group_id, copy.topic, copy.partition, new))
        return matches_source

    def stamp_commits_with_mirror_period(self, turn: DecisionEffects[Record]) -> None:
        """Add the current period to the commits in `turn`, so that the link does not overwrite
        them.

        A commit that only repeats the stored offset, as an idle consumer's does, keeps the stored
        offset's period, if any.
        """
        view = self._topics()
        for position, record in enumerate(paced(turn.records)):
            if not isinstance(record, OffsetRecord) or record.committed is None:
                continue
            if (period := view.mirror_period_by_topic.get(record.topic)) is None:
                continue
            old = self._store.of_group(record.group_id).get(record.topic, {}).get(record.partition)
            if old is not None and old.offset == record.committed.offset:
                period = old.mirror_period
            marked = replace(
                record.committed,
                mirror_period=period,
                used_ms=None,
                expire_timestamp_ms=None,
                topic_id=view.topics[record.topic][0],
            )
            turn.records[position] = replace(record, committed=marked)

    def confirm(self, topics: Iterable[str], turn: DecisionEffects[Record]) -> None:
        """Note that the link has copied all offsets that the source has in `topics`."""
        confirmed = self._confirmed | dict.fromkeys(topics, turn.moment.timestamp_ms)
        mirrored = self._topics().mirror_period_by_topic
        self._confirmed = {name: confirmed[name] for name in confirmed.keys() & mirrored.keys()}

    def renew(self, group_id: str, turn: DecisionEffects[Record]) -> set[str]:
        """Renew a group's offsets in the mirrored topics that have no recent confirmation.

        Returns the names of those topics.
        """
        stored, timestamp_ms = self._store.of_group(group_id), turn.moment.timestamp_ms
        topics = {
            name
            for name in stored.keys() & self._topics().mirror_period_by_topic.keys()
            if name not in self._confirmed
            or timestamp_ms - self._confirmed[name] >= self._renewal_ms
        }
        for name in sorted(topics):
            for index, old in paced(stored[name].items()):
                if (new := self._renew_if_due(old, timestamp_ms)) is not old:
                    turn.append(OffsetRecord(group_id, name, index, new))
        return topics

    def _renew_if_due(self, committed: CommittedOffset, timestamp_ms: int) -> CommittedOffset:
        if timestamp_ms - committed.commit_timestamp_ms < self._renewal_ms:
            return committed
        return replace(committed, commit_timestamp_ms=timestamp_ms, expire_timestamp_ms=None)
