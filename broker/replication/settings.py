"""The settings of replication."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from ottla.core.configs.broker_configs import (
    ALTER_LOG_DIRS_RATE,
    FOLLOWER_THROTTLED_RATE,
    LEADER_THROTTLED_RATE,
)
from storage.process.setting_fields import (
    run_time_setting,
    setting,
    topic_defaults_of_node,
    value_of,
)

MEBIBYTE = 1024 * 1024


@dataclass(frozen=True, slots=True)
class ReplicationSettings:
    """Settings for the ISR, the throttles and the replication streams.

    A *stream* is a connection on which a leader pushes batches to a follower, for all partitions to
    which the follower has *subscribed*.
    """

    node_id: int = value_of("node.id")
    cluster_id: str = value_of("cluster.id")
    replica_lag_ms_max: int = setting(
        "replica.lag.time.max.ms",
        30_000,
        "A follower that lags for this time leaves the in-sync replicas.",
        minimum=1,
    )
    compaction_wait_ms_max: int = setting(
        "ottla.compaction.replica.wait.max.ms",
        7 * 86_400_000,
        "How long compaction keeps expired tombstones and transaction markers for an absent "
        "replica. A replica that returns later is copied anew.",
        minimum=0,
    )
    lease_ms: int = value_of("broker.session.timeout.ms", 3_000)
    topic_defaults: Mapping[str, str] = topic_defaults_of_node()
    """This broker's defaults for topic settings, keyed by topic-level name."""
    heartbeat_ms: int = 100
    """How often a leader sends a changed high watermark or log start offset to an idle follower."""
    keepalive_ms: int = 500
    """A leader sends each follower a message at least this often. A follower reconnects if it
    receives nothing for ten such intervals."""
    message_bytes: int = MEBIBYTE
    """The target size of a message to a follower. A larger batch gets a message of its own."""
    batch_bytes_max: int = 100 * MEBIBYTE
    """The largest batch that a follower accepts."""
    credit_bytes: int = 16 * MEBIBYTE
    """The most bytes that a leader sends on a stream without an acknowledgement."""
    partition_credit_bytes: int = 4 * MEBIBYTE
    """The most bytes of one partition that a leader sends without an acknowledgement."""
    catch_up_credit_bytes: int = 4 * MEBIBYTE
    """Like `credit_bytes`, for the separate stream of partitions that are far behind."""
    catch_up_partition_credit_bytes: int = 2 * MEBIBYTE
    """The most bytes per partition that a leader sends, without an acknowledgement, to a follower
    that is catching up. A higher limit would delay the traffic of in-sync replicas.
    """
    throttled_rate_out: int = run_time_setting(LEADER_THROTTLED_RATE)
    """The limit on what this broker sends to throttled replicas, in bytes per second."""
    throttled_rate_in: int = run_time_setting(FOLLOWER_THROTTLED_RATE)
    """The limit on what this broker's throttled replicas receive, in bytes per second."""
    log_dir_move_rate: int = run_time_setting(ALTER_LOG_DIRS_RATE)
    """The limit on copying between this broker's log directories, in bytes per second."""
    batch_cache_bytes: int = 32 * MEBIBYTE
    """The memory for caching the newest batches of all partitions (feed.py)."""
    idle_ms_max: int = 10_000
    """A follower closes a stream once it has had no partitions on it for this long."""
    reconnect_ms_min: int = 50
    reconnect_ms_max: int = 500
    handshake_ms_max: int = 5_000
    subscriptions_max: int = 200_000
    """The most partitions on one stream."""
    retry_ms: int = 20
    """A follower's delay before it retries a refused subscription. It doubles up to a second."""
    partition_updates_per_turn_max: int = 250
    """The most partitions that apply new metadata in one turn of the event loop."""

    @property
    def follower_silence_ms_max(self) -> int:
        """How long a follower may be unresponsive before it leaves the ISR (health/peer_watch.py).

        Unresponsive followers can also mean that the leader itself is isolated. The leader assumes
        so if min.insync.replicas cannot be met without those followers, but can be met by them
        alone. For example, with three replicas and min.insync.replicas=2, both followers must be
        unresponsive. The leader then hands the leadership to one of them.

        The value is broker.session.timeout.ms or half of replica.lag.time.max.ms, whichever is
        lower, but at least three times `keepalive_ms`. The aim is to detect silence well before
        replica.lag.time.max.ms has passed. Otherwise an isolated leader would first remove its
        followers from the ISR for lagging, and have none to hand over to.
        """
        return max(min(self.lease_ms, self.replica_lag_ms_max // 2), 3 * self.keepalive_ms)
