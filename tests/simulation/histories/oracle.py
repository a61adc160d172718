"""What must hold of an archive that several clusters share. README.md lists the invariants.

It decodes the objects by itself. Its deadlines come from true time, the clusters' settings and the
operators' commands, and never from the times in a manifest.
"""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from storage.archive import layout
from storage.archive.layout import cluster_id_of_key
from storage.generated.archive_pb2 import Head, Location, Manifest, Page, Topic
from tests.simulation.archive.settings import TIERED
from tests.simulation.records import batches_in

if TYPE_CHECKING:
    from tests.simulation.histories.cluster import Cluster
    from tests.simulation.histories.world import HistoryWorld

NOTICE_S = 6.0
"""A cluster that loses its history while it runs may finish its work for this long."""
ROUNDING_S = 0.01


@dataclass(slots=True)
class Committed:
    """A manifest."""

    cluster: Cluster
    manifest: Manifest
    made_s: float
    ends: Counter[str]
    """What the cluster had acknowledged at the commit."""
    objects: set[str]
    tiered: dict[int, str] = field(default_factory=dict)
    """The objects of its tiered batches, by CRC."""


@dataclass(slots=True)
class Promises:
    """What one copy of the archive owes."""

    points: dict[str, float] = field(default_factory=dict)
    """By manifest: until when it must restore. A name can keep it longer."""
    latest: dict[str, str] = field(default_factory=dict)
    """By history: the manifest of its highest head."""
    retired: set[str] = field(default_factory=set)


class HistoryOracle:
    def __init__(self, world: HistoryWorld) -> None:
        self.committed: dict[str, Committed] = {}
        self.promises = Promises()
        self.retirements: dict[tuple[Cluster, str], float] = {}
        """When an operator first asked this cluster to retire this history."""
        self.forgotten: dict[str, float] = {}
        """When an operator asked to forget the point with this name."""
        self._world = world
        self._fail = world.ledger.fail
        self._contents: dict[str, bytes] = {}
        """Of all objects that ever existed."""
        self._sent_s: dict[str, float] = {}
        self._owned_s: dict[tuple[Cluster, str], float] = {}
        self._rivals: defaultdict[tuple[str, int], set[str]] = defaultdict(set)
        """The published manifests, by history and generation."""
        self._names: dict[str, str] = {}
        self._not_copied: set[str] = set()
        """The manifests that an older copy of the archive lacked."""

    def note_batch(self, *_: object) -> None:
        """The ledger has no part in these runs."""

    # ---- SAFETY rule 43

    def owns(self, cluster: Cluster, history_id: str) -> bool:
        latest, own = self.promises.latest.get(history_id), cluster.past.manifests
        if latest is None:
            return True
        is_stored = latest in own and own[-1] in self._world.store.objects
        return is_stored and history_id == cluster.history_id

    def note_request(self, cluster: Cluster, operation: str, key: str) -> None:
        now_s = self._world.loop.now
        self._sent_s.setdefault(key, now_s)
        self._world.note(cluster.name, "sends %s %s", operation, key)
        history_id = cluster_id_of_key(key.removeprefix(layout.CLUSTER_KEYS_PREFIX))
        if "/pins/" in key and operation == "delete":
            self._note_freed_pin(cluster, key.rpartition("/")[2])
        if "/pins/" in key or self.owns(cluster, history_id):
            return
        if operation == "delete" and self._is_retired(history_id):
            self._retire(history_id)
        elif now_s > self._owned_s.get((cluster, history_id), -math.inf) + NOTICE_S:
            self._fail(f"{cluster.name} does not own the history, but sends: {operation} {key}")

    def note_commit(self, cluster: Cluster, key: str) -> None:
        self._world.note(cluster.name, "commits %s", key)
        manifest, past = layout.decode(Manifest, key, self._contents[key]), cluster.past
        new = Committed(cluster, manifest, self._sent_s[key], past.ends.copy(), {key})
        ends = self.committed[past.manifests[-1]].ends if past.manifests else Counter()
        self._give_up(cluster)
        if manifest.cluster_settings.key:
            new.objects.add(manifest.cluster_settings.key)
        found = Counter({topic.name: self._check_topic(new, topic) for topic in manifest.topics})
        if ends - found and any(p.manifest_key == key and not p.lacks for p in manifest.points):
            self._fail(f"the point {key} ends at {found}, but {ends} was acknowledged before")
        self._world.counts["histories: taken over"] += cluster_id_of_key(key) != cluster.history_id
        self.committed.setdefault(key, new)
        past.manifests.append(key)

    def _is_late(self, cluster: Cluster) -> bool:
        made_s = self.committed[cluster.past.manifests[-1]].made_s
        return self._world.loop.now > made_s + cluster.plan.delete_delay_ms / 1000

    def _check_topic(self, new: Committed, topic: Topic) -> int:
        """Returns its end."""
        (partition,), cluster = topic.partitions, new.cluster
        where = f"manifest {new.manifest.generation}"

        def read(at: Location) -> bytes:
            new.objects.add(at.key)
            return self._contents[at.key][at.position : at.position + at.size]

        places = [
            extent.location
            for one in partition.extents
            for extent in (Page.FromString(read(one.location)).extents if one.is_page else [one])
            if extent.end_offset > partition.start_offset
        ]
        data = b"".join(map(read, places))
        start = 0 if topic.name == TIERED else partition.start_offset
        end = self.check_batches(cluster, topic.name, start, data, where)
        self._check_gap(cluster, topic.name, range(end, partition.end_offset), where)
        if topic.name == TIERED:
            new.tiered = {one.crc: at.key for at in places for one in batches_in(read(at))}
        return partition.end_offset

    def check_batches(
        self, cluster: Cluster, topic: str, offset: int, data: bytes, where: str
    ) -> int:
        """They must continue the cluster's own records at `offset`. Returns their end."""
        previous = -1
        for batch in batches_in(data):
            is_own = batch.is_gap or cluster.past.has(topic, batch.base, batch.crc)
            if batch.base <= previous or not is_own:
                self._fail(f"{cluster.name}: {where} has a foreign batch at {topic}:{batch.base}")
            self._check_gap(cluster, topic, range(offset, batch.base), where)
            offset, previous = max(offset, batch.next), batch.base
        return offset

    def _check_gap(self, cluster: Cluster, topic: str, gap: range, where: str) -> None:
        for offset in gap:
            if topic != TIERED or not self.may_lack(cluster, offset):
                self._fail(f"{cluster.name}: {where} lacks {topic}:{offset}")

    def may_lack(self, cluster: Cluster, offset: int) -> bool:
        """Whether the archive has lost this tiered record in one of the documented ways."""
        self._give_up(cluster)
        return any(cluster.past.has(TIERED, offset, crc) for crc in cluster.past.given_up)

    def _give_up(self, cluster: Cluster) -> None:
        past, history_id = cluster.past, cluster.history_id
        if not past.manifests:
            return
        own = self.committed[key := past.manifests[-1]]
        if history_id not in self.promises.latest:
            past.given_up |= own.tiered.keys() if key in self._not_copied else set()
        elif self._is_retired(history_id):
            past.given_up |= own.tiered.keys()
        elif key in self._not_copied or (
            self._is_late(cluster) and not self.owns(cluster, history_id)
        ):
            past.given_up |= own.tiered.keys() - self._provable(cluster)

    def _provable(self, cluster: Cluster) -> set[int]:
        """The tiered batches of the archive that a take-over must recognise as the cluster's."""
        own, key = cluster.past.manifests, self.promises.latest[cluster.history_id]
        latest = self.committed[key]
        if key in own or own[-1] in latest.cluster.past.manifests:
            return {*latest.tiered}
        shared = set().union(*(self.committed[one].objects for one in own))
        return {crc for crc, name in latest.tiered.items() if name in shared}

    # ---- SAFETY rule 46

    def note_change(self, key: str, before: bytes | None, after: bytes | None) -> None:
        if before == after or self._world.loop.over:
            return
        if after is None:
            self._note_deletion(key)
        elif "/heads/" in key:
            self._note_head(layout.decode(Head, key, after).manifest_key)
        elif self._contents.setdefault(key, after) != after and layout.generation_of(key):
            self._fail(f"the object {key} is written twice, with different contents")

    def _note_deletion(self, key: str) -> None:
        self._world.counts["histories: objects deleted"] += 1
        for point in self._promised():
            history_id = cluster_id_of_key(point)
            head = layout.head_key(history_id, self._latest(history_id).manifest.generation)
            if key in self.committed[point].objects or key in (
                head,
                layout.cluster_member_key(history_id),
            ):
                self._fail(f"the object {key} is deleted, but the point {point} has not expired")

    def _note_head(self, key: str) -> None:
        history_id, new, promises = cluster_id_of_key(key), self.committed[key], self.promises
        manifest, plan, world = new.manifest, new.cluster.plan, self._world
        (rivals := self._rivals[history_id, manifest.generation]).add(key)
        world.counts["histories: heads written twice"] += len(rivals) > 1
        if manifest.generation < (layout.generation_of(promises.latest.get(history_id, key)) or 0):
            return
        for cluster in world.living:
            if cluster.history_id == history_id and self.owns(cluster, history_id):
                self._owned_s[cluster, history_id] = world.loop.now
        promises.latest[history_id] = key
        kept_s = (plan.backup_retention_ms + plan.delete_delay_ms) / 1000
        for point in manifest.points:
            listed = self.committed[point.manifest_key]
            if point.manifest_key not in promises.points:
                promises.points[point.manifest_key] = listed.made_s + kept_s
                world.counts["histories: points listed"] += 1
            if point.name:
                self._names[point.manifest_key] = point.name
        self._check_points(history_id)

    def _check_points(self, history_id: str) -> None:
        manifest = self._latest(history_id).manifest
        found = {p.manifest_key for p in (*manifest.points, *manifest.deletions.expired_points)}
        for key in self._promised():
            point = self.committed[key]
            if cluster_id_of_key(key) != history_id:
                continue
            if key in found:
                if missing := [
                    one for one in point.objects if one not in self._world.store.objects
                ]:
                    self._fail(f"the point {key} is listed, but lacks {min(missing)}")
            elif len(self._rivals[history_id, point.manifest.generation]) > 1:
                del self.promises.points[key]
            else:
                self._fail(f"the point {key} has not expired, but {manifest.generation} drops it")

    def _promised(self) -> list[str]:
        now_s, found, newer = self._world.loop.now + ROUNDING_S, [], Counter()
        retired = {*filter(self._is_retired, self.promises.latest)}
        for key, end_s in reversed(self.promises.points.items()):
            point, history_id = self.committed[key], cluster_id_of_key(key)
            is_complete = any(
                one.manifest_key == key and not one.lacks for one in point.manifest.points[-1:]
            )
            newer[history_id] += is_complete
            is_kept = now_s < end_s or (is_complete and newer[history_id] <= 3)
            if key in self._names:
                forgotten_s = self.forgotten.get(self._names[key], math.inf)
                is_kept |= now_s < forgotten_s + point.cluster.plan.delete_delay_ms / 1000
            if is_kept and history_id not in retired:
                found.append(key)
        return found

    def _latest(self, history_id: str) -> Committed:
        return self.committed[self.promises.latest[history_id]]

    # ---- what operators give up

    def _is_retired(self, history_id: str) -> bool:
        """Whether the history has been silent for its own delay since a command to retire it."""
        asked = [at_s for (_, one), at_s in self.retirements.items() if one == history_id]
        latest = self._latest(history_id)
        silent_s = self._world.loop.now - max(min(asked, default=math.inf), latest.made_s)
        is_due = silent_s + ROUNDING_S >= latest.cluster.plan.delete_delay_ms / 1000
        return is_due or history_id in self.promises.retired

    def _note_freed_pin(self, cluster: Cluster, name: str) -> None:
        """`prune` does not wait for the delay of a retired reader that is truly silent."""
        for (asked, reader_id), asked_s in self.retirements.items():
            if asked is cluster and name.startswith(f"{reader_id}-"):
                latest = self._latest(reader_id)
                silent_s = self._world.loop.now - max(asked_s, latest.made_s) + ROUNDING_S
                if silent_s >= 2 * latest.cluster.plan.lag_ms_max / 1000:
                    self._retire(reader_id)

    def _retire(self, history_id: str) -> None:
        self._world.counts["histories: retired"] += history_id not in self.promises.retired
        self.promises.retired.add(history_id)

    def note_older_copy(self, promises: Promises) -> None:
        self.promises = promises
        self._owned_s.clear()
        self._names.clear()
        self._not_copied |= {key for key in self._contents if key not in self._world.store.objects}
