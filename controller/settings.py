"""The settings of a controller."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from ottla.core.configs.broker_configs import (
    HEALING_DELAY_MS,
    HEALING_DISK_PERCENT,
    HEALING_ENABLE,
    HEALING_RATE,
    TOPIC_DEFAULTS,
)
from storage.process.setting_fields import ANY_ROLE, run_time_setting, setting, value_of

_DAY_MS: Final = 24 * 60 * 60 * 1000
_DEFAULT_LEASE_MS: Final = 3_000
_DEFAULT_PING_TIMEOUT_MS: Final = 750
"""The default time-out of a ping.

TCP can retransmit a lost packet twice in this time: after 200 ms and after 600 ms.
"""


@dataclass(frozen=True, slots=True)
class ControllerSettings:
    """The defaults of new topics, the session time-out (lease) of brokers, and the automatic
    replacement of dead brokers' replicas (healing).

    All controllers of a cluster should have the same values, except for the node id. A new active
    controller writes the values that affect decisions into the metadata log.
    """

    node_id: int = value_of("node.id")
    cluster_id: str = value_of("cluster.id")
    num_partitions: int = setting(
        "num.partitions",
        1,
        "How many partitions a topic gets if nobody names a number. A value on a broker applies "
        "to the topics that it creates automatically, and the controller's to all others.",
        minimum=1,
        role=ANY_ROLE,
    )
    default_replication_factor: int | None = setting(
        "default.replication.factor",
        None,
        "How many replicas each partition of a topic gets if nobody names a number. A value on a "
        "broker applies to the topics that it creates automatically, and the controller's to all "
        "others. If it is not set, topics get 3 replicas, or fewer in a smaller cluster. In a "
        "cluster that was created before 0.9.0, they get 1.",
        minimum=1,
        maximum=32767,
        role=ANY_ROLE,
    )
    min_insync_replicas: int | None = value_of("min.insync.replicas", None)
    keeps_min_insync_replicas: bool = setting(
        "ottla.keep.min.insync.replicas",
        False,
        "If min.insync.replicas rises in the controllers' settings, a topic that would then need "
        "all its replicas keeps the former value as its own. It needs metadata.version 30.",
    )
    unclean_leader_election: bool = run_time_setting(
        TOPIC_DEFAULTS["unclean.leader.election.enable"]
    )
    delete_topic_enable: bool = setting(
        "delete.topic.enable", True, "Whether topics can be deleted."
    )
    undelete_ms: int = setting(
        "ottla.topic.undelete.ms",
        86_400_000,
        "How long `ottla topic undelete` can bring back a deleted topic. Its folders stay on the "
        "disks for this time, unless a disk fills. With 0, they are removed at once.",
        minimum=0,
    )
    lease_ms: int = setting(
        "broker.session.timeout.ms",
        _DEFAULT_LEASE_MS,
        "After this time without a heartbeat a broker is fenced, and other brokers lead its "
        "partitions. Where heartbeats are usually late, the controller waits up to three times as "
        "long. A broker whose machine is silent is fenced within a second, unless this setting is "
        "above its default.",
        minimum=100,
    )
    heartbeat_ms: int = value_of("broker.heartbeat.interval.ms", 500)
    token_lifetime_ms_max: int = setting(
        "delegation.token.max.lifetime.ms",
        7 * _DAY_MS,
        "How long a delegation token can be used at most, however often it is renewed.",
        minimum=1,
    )
    token_renewal_ms_max: int = setting(
        "delegation.token.expiry.time.ms",
        _DAY_MS,
        "After this time a delegation token expires, unless somebody renews it.",
        minimum=1,
    )
    token_check_ms: int = setting(
        "delegation.token.expiry.check.interval.ms",
        _DAY_MS // 24,
        "How often expired delegation tokens are removed from the metadata.",
        minimum=1,
    )
    auto_leader_rebalance: bool = setting(
        "auto.leader.rebalance.enable",
        True,
        "Return each partition to its preferred leader once that replica is in sync.",
    )
    leader_imbalance_check_seconds: int = setting(
        "leader.imbalance.check.interval.seconds",
        10,
        "How often the active controller returns partitions to their preferred leaders. Kafka "
        "waits 300 s, but a rolling restart of Ottla ends sooner, and leaves its leaders on few "
        "brokers. A check writes nothing while the leaders are in place.",
        minimum=1,
        needs="auto.leader.rebalance.enable",
    )
    leader_imbalance_check_ms: int | None = None
    """If set, replaces `leader_imbalance_check_seconds`. Tests need shorter intervals."""
    broker_apply_wait_ms: int = 2_000
    """How long a response waits until every live broker has applied a change."""
    redial_ms: int = 500
    """Time limit for one attempt to reach a broker whose stream was reset."""
    healing_enable: bool = run_time_setting(HEALING_ENABLE)
    healing_delay_ms: int = run_time_setting(HEALING_DELAY_MS)
    healing_rate: int = run_time_setting(HEALING_RATE, role=ANY_ROLE)
    healing_disk_percent_max: int = run_time_setting(HEALING_DISK_PERCENT)
    healing_round_ms: int = 1_000
    """The shortest pause between two runs of the planner of reassignments (mover/)."""

    @property
    def ping_ms(self) -> int:
        """The shortest time that a broker is allowed for responding to a ping. If an operator has
        raised `broker.session.timeout.ms` above its default, pauses of that length are meant to be
        tolerated, so pings get the same time-out.
        """
        return self.lease_ms if self.lease_ms > _DEFAULT_LEASE_MS else _DEFAULT_PING_TIMEOUT_MS
