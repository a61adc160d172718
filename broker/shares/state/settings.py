"""The settings of the share coordinator."""

from __future__ import annotations

from dataclasses import dataclass

from ottla.core.configs.config_spec import INT_MAX
from storage.process.setting_fields import explicit_setting_names_field, setting


@dataclass(frozen=True, slots=True)
class ShareStateSettings:
    """Settings for the topic with the state of share partitions."""

    topic_num_partitions: int = setting(
        "share.coordinator.state.topic.num.partitions",
        50,
        "How many partitions __share_group_state gets. Their number never changes.",
        minimum=1,
    )
    topic_replication_factor: int = setting(
        "share.coordinator.state.topic.replication.factor",
        -1,
        "How many replicas each partition of __share_group_state gets. With -1 or 0, "
        "offsets.topic.replication.factor applies.",
        minimum=-1,
        maximum=32767,
    )
    topic_min_isr: int = setting(
        "share.coordinator.state.topic.min.isr",
        2,
        "The min.insync.replicas of __share_group_state. If this is not set and the topic has two "
        "replicas, the default of topics applies.",
        minimum=1,
    )
    topic_segment_bytes: int = setting(
        "share.coordinator.state.topic.segment.bytes",
        104_857_600,
        "The segment.bytes of __share_group_state. Pruning frees the disk in whole segments.",
        minimum=1_048_576,
        maximum=INT_MAX,
    )
    prune_interval_ms: int = setting(
        "share.coordinator.state.topic.prune.interval.ms",
        300_000,
        "How often outdated records of __share_group_state are deleted. A busy partition is "
        "pruned sooner.",
        minimum=1,
        maximum=INT_MAX,
    )
    updates_per_snapshot: int = setting(
        "share.coordinator.snapshot.update.records.per.snapshot",
        500,
        "How many updates of a share partition are written between two snapshots of it.",
        minimum=0,
        maximum=500,
    )
    write_timeout_ms: int = setting(
        "share.coordinator.write.timeout.ms",
        5_000,
        "How long the share coordinator waits for the in-sync replicas to receive a write.",
        minimum=1,
        maximum=INT_MAX,
    )
    outdated_records_max: int = 10_000
    """The most outdated records of a partition. With more, it is pruned at once, because a new
    leader has to replay all of them.
    """
    given: frozenset[str] = explicit_setting_names_field()

    @property
    def explicit_topic_settings(self) -> dict[str, str]:
        """The topic's min.insync.replicas, if the operator has set it.

        That value applies to a new topic with any number of replicas.
        """
        if "share.coordinator.state.topic.min.isr" not in self.given:
            return {}
        return {"min.insync.replicas": str(self.topic_min_isr)}
