"""The settings of the transaction coordinator."""

from __future__ import annotations

from dataclasses import dataclass

from ottla.core.configs.broker_configs import TRANSACTION_PARTITION_VERIFICATION
from ottla.core.configs.config_spec import INT_MAX
from storage.process.setting_fields import explicit_setting_names_field, run_time_setting, setting


@dataclass(frozen=True, slots=True)
class TransactionSettings:
    """Settings for transactional producers, and for the topic with their state."""

    timeout_ms_max: int = setting(
        "transaction.max.timeout.ms",
        900_000,
        "The longest timeout that a transactional producer may ask for.",
        minimum=1,
        maximum=INT_MAX,
    )
    id_expiration_ms: int = setting(
        "transactional.id.expiration.ms",
        604_800_000,
        "How long a transactional id is kept that no producer uses.",
        minimum=1,
        maximum=INT_MAX,
    )
    cleanup_interval_ms: int = setting(
        "transaction.remove.expired.transaction.cleanup.interval.ms",
        3_600_000,
        "How often the broker looks for transactional ids that have expired.",
        minimum=1,
        maximum=INT_MAX,
    )
    abort_interval_ms: int = setting(
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        1,
        "How often the broker aborts the transactions that have timed out. Kafka waits 10 s. "
        "Ottla keeps a timer for each transaction, so a short interval costs nothing.",
        minimum=1,
        maximum=INT_MAX,
    )
    topic_num_partitions: int = setting(
        "transaction.state.log.num.partitions",
        50,
        "How many partitions __transaction_state gets. Their number never changes.",
        minimum=1,
    )
    topic_replication_factor: int = setting(
        "transaction.state.log.replication.factor",
        3,
        "How many replicas each partition of __transaction_state gets.",
        minimum=1,
        maximum=32767,
    )
    topic_min_isr: int = setting(
        "transaction.state.log.min.isr",
        2,
        "The min.insync.replicas of __transaction_state. If this is not set and the topic has two "
        "replicas, the default of topics applies.",
        minimum=1,
    )
    verifies_partitions: bool = run_time_setting(TRANSACTION_PARTITION_VERIFICATION)
    producer_entries_max: int = setting(
        "ottla.producer.state.max.entries",
        500_000,
        "The most idempotent producers that a broker remembers, counted once for each replica that "
        "they wrote to. Each needs about 600 bytes.",
        minimum=1,
    )
    producer_idle_ms_min: int = setting(
        "ottla.producer.state.min.idle.ms",
        600_000,
        "How long a producer must be idle before ottla.producer.state.max.entries lets the broker "
        "forget it. Keep it above the delivery time-out of all producers.",
        minimum=1,
    )
    commit_timeout_ms: int = 5_000
    """How long a response waits for the high watermark."""
    record_bytes_max: int = 1_000_000
    """Size limit of one batch of records. A larger record gets its own batch."""
    partitions_max: int = 10_000
    """The most partitions of one transaction, because a single record contains all of them."""
    given: frozenset[str] = explicit_setting_names_field()
    """The names of the settings that the operator has set explicitly."""

    @property
    def explicit_topic_settings(self) -> dict[str, str]:
        """The topic's min.insync.replicas, if the operator has set it.

        That value applies to a new topic with any number of replicas.
        """
        if "transaction.state.log.min.isr" not in self.given:
            return {}
        return {"min.insync.replicas": str(self.topic_min_isr)}
