"""The settings of a broker's link to the active controller."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from storage.process.setting_fields import setting, topic_defaults_of_node, value_of


@dataclass(frozen=True, slots=True)
class ControlSettings:
    """The settings for heartbeats, controlled shutdown and automatic topic creation."""

    controllers: tuple[str, ...] = value_of("controller.quorum.bootstrap.servers")
    """host:port of the controllers' internal listeners."""
    heartbeat_ms: int = setting(
        "broker.heartbeat.interval.ms",
        500,
        "How often a broker sends a heartbeat to the active controller: at least twice in "
        "broker.session.timeout.ms.",
        minimum=10,
    )
    shutdown_ms_max: int = setting(
        "controlled.shutdown.timeout.ms",
        5_000,
        "The longest time that a stopping broker waits for other brokers to lead its partitions.",
        minimum=0,
    )
    auto_create_topics: bool = setting(
        "auto.create.topics.enable",
        True,
        "Create a topic when a client asks for it for the first time.",
    )
    silence_ms: int = 3_000
    """If no complete message arrives from the controller for this long, the broker ends the session
    and looks for the active controller again. The controller responds to each heartbeat. If
    responses are usually late, the broker extends this time, in the same way as the controller
    extends the session timeout of a slow broker.
    """
    controller_query_timeout_ms: int = 5_000
    """The longest time to ask one controller whether it is active, including the connect."""
    retry_ms_min: int = 50
    retry_ms_max: int = 100
    alter_partitions_timeout_ms: int = 5_000
    """The timeout of one batch of ISR changes."""
    topic_defaults: Mapping[str, str] = topic_defaults_of_node()
    """The node's defaults of topic settings, by the names that topics use."""
