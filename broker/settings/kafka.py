"""Explains the settings of Apache Kafka that Ottla lacks, or that have other names or ranges."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final

from broker.settings.listener_names import spec_of
from broker.settings.toml_text import is_toml
from ottla.core.text.properties import parse_properties
from storage.process.setting_fields import SettingSpec

SETTINGS_RAISED_TO_MINIMUM: Final = frozenset(
    {
        "connections.max.idle.ms",
        "connections.max.reauth.ms",
        "group.initial.rebalance.delay.ms",
        "group.min.session.timeout.ms",
        "log.cleaner.backoff.ms",
        "log.cleaner.dedupe.buffer.size",
        "log.retention.bytes",
        "log.retention.ms",
        "log.roll.jitter.ms",
        "queued.max.request.bytes",
        "sasl.oauthbearer.jwks.endpoint.refresh.ms",
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
        "share.coordinator.state.topic.segment.bytes",
    }
)
"""The settings for which Kafka allows lower values than Ottla does.

A node raises a lower value to Ottla's minimum instead of rejecting it. That is harmless: either the
minimum means the same as the lower value, or it is the shortest pause or smallest size that works.
"""

_NODE_LISTENERS_REASON: Final = (
    "nodes speak with each other on internal.listener and raft.listener, which need no names"
)
_NO_JAVA_CLASSES_REASON: Final = (
    "Ottla loads no classes of Java; users and their passwords are in the cluster's metadata, and "
    "sasl.enabled.mechanisms names the mechanisms"
)
_PRINCIPALS_REASON: Final = "ssl.principal.mapping.rules makes the names of users from certificates"
_KEY_STORES_REASON: Final = (
    "ssl.certificate.location, ssl.key.location and ssl.ca.location name PEM files or stores"
)
_TUNING_REASON: Final = "Ottla has no such threads, buffers or intervals to tune"

_UNNEEDED_SETTING_REASONS: Final = {
    r"controller\.listener\.names|inter\.broker\.listener\.name|early\.start\.listeners": (
        _NODE_LISTENERS_REASON
    ),
    r"security\.inter\.broker\.protocol|control\.plane\.listener\.name": _NODE_LISTENERS_REASON,
    r"sasl\.mechanism\.(inter\.broker|controller)\.protocol": _NODE_LISTENERS_REASON,
    r"(listener\.name\..*)?ssl\.protocol": "ssl.enabled.protocols names the versions of TLS",
    r"zookeeper\..*": "there is no ZooKeeper; controller.quorum.voters names the controllers",
    r"inter\.broker\.protocol\.version|log\.message\.(format|downconversion)\..*": (
        "Kafka 4 has removed it as well"
    ),
    r"num\.(network|io|recovery|replica)\..*|background\.threads|.*\.threads": _TUNING_REASON,
    r"socket\.(listen|connection)\..*|replica\.(fetch|socket)\..*": _TUNING_REASON,
    r"queued\.max\.requests|.*\.purgatory\..*|.*\.checkpoint\.interval\.ms": _TUNING_REASON,
    r"log\.cleaner\.io\..*|.*\.load\.buffer\.size": _TUNING_REASON,
    r"(offsets\.topic|transaction\.state\.log)\.(segment\.bytes|compression\.codec)": (
        _TUNING_REASON
    ),
    r"(request|offsets\.commit|controller\.socket)\.timeout\.ms": _TUNING_REASON,
    r"controlled\.shutdown\.(enable|max\.retries|retry\..*)": "a stopping broker always hands over",
    r"metadata\.(log|max)\..*\.(ms|bytes|snapshots)|controller\.quorum\..*\.(ms|bytes)": (
        _TUNING_REASON
    ),
    r"share\.coordinator\.(append|cached|cold|load)\..*|group\..*\.offload\.enable": _TUNING_REASON,
    r"(kafka\.)?metrics?\..*|auto\.include\.jmx\.reporter": (
        "http.listener serves metrics for Prometheus"
    ),
}
"""Why a Kafka setting can be left out, by a regular expression for the whole name."""
_UNSUPPORTED_SETTING_REASONS: Final = {
    r"principal\.builder\.class": _PRINCIPALS_REASON,
    r"(listener\.name\..*)?sasl\.(jaas\.config|.*\.(class|callbacks?))": _NO_JAVA_CLASSES_REASON,
    r"(listener\.name\..*)?sasl\.kerberos\..*": "there is no Kerberos (GSSAPI)",
    r"listener\.name\.\w+\.[\w\-]+\.connections\.max\.reauth\.ms": (
        "a listener has one value for all mechanisms: listener.name.NAME.connections.max.reauth.ms"
    ),
    r"(listener\.name\..*)?ssl\.(keystore|truststore)\.(?!password$).*": _KEY_STORES_REASON,
    r"remote\.(log|fetch|list)\..*|log\.remote\..*": "ottla.archive.url configures tiered storage",
    r"group\.streams\.(.*warmup\.replicas|acceptable\.recovery\.lag)": (
        "streams groups have no warm-up tasks"
    ),
    r"group\.(share|streams)\..*\.class(\.name)?|group\.streams\.assignors": (
        "Ottla loads no classes of Java"
    ),
}
"""Why Ottla lacks the effect of a Kafka setting, by a regular expression for the whole name."""

_HOUR_MS: Final = 3_600_000
KAFKA_ALIASES: Final[Mapping[str, tuple[str, int]]] = {
    "broker.id": ("node.id", 1),
    "log.dir": ("log.dirs", 1),
    "log.retention.minutes": ("log.retention.ms", 60_000),
    "log.retention.hours": ("log.retention.ms", _HOUR_MS),
    "log.roll.hours": ("log.roll.ms", _HOUR_MS),
    "log.roll.jitter.hours": ("log.roll.jitter.ms", _HOUR_MS),
    "log.flush.scheduler.interval.ms": ("log.flush.interval.ms", 1),
    "delegation.token.master.key": ("delegation.token.secret.key", 1),
}
"""Maps Kafka's alternative names to Ottla's name and the factor between their units.

The entries are in Kafka's order of precedence.
"""
INCOMPLETE_CONVERSION_KEY: Final = "unsolved.problems"
"""The key that marks a settings file as incompletely converted from Kafka's.

It is not a setting, so no node starts while the file contains it.
"""


def explain_missing_kafka_setting(name: str) -> str | None:
    """Explain to the user why Ottla lacks Kafka's setting `name`. Returns None for other names."""
    if name == INCOMPLETE_CONVERSION_KEY:
        return "solve what the comments above this line describe, and then remove the line"
    if name in KAFKA_ALIASES:
        ottla_name, factor = KAFKA_ALIASES[name]
        return f"it is called {ottla_name} here" + (", in milliseconds" if factor > 1 else "")
    return explain_unsupported(name) or _find_matching_reason(_UNNEEDED_SETTING_REASONS, name)


def explain_unsupported(name: str) -> str | None:
    """Explain why Ottla cannot offer the effect of Kafka's setting `name`, or return None."""
    return _find_matching_reason(_UNSUPPORTED_SETTING_REASONS, name)


def _find_matching_reason(reasons: Mapping[str, str], name: str) -> str | None:
    matching = (reason for expression, reason in reasons.items() if re.fullmatch(expression, name))
    return next(matching, None)


def kafka_only_setting_hints(text: str, known: Mapping[str, SettingSpec]) -> Iterator[str]:
    """Yield a sentence for each setting in a TOML file that Kafka has and Ottla lacks."""
    for name in parse_properties(text):
        if (
            spec_of(name, known) is None
            and (reason := explain_missing_kafka_setting(name)) is not None
        ):
            yield f"{name}: {reason}"


def is_kafka_file(text: str, path: str) -> bool:
    """Whether `text` is a settings file of Kafka, judged by its path or by Kafka-only settings."""
    if is_toml(text):  # a properties file whose values are all numbers is valid TOML too
        return path.endswith(".properties") and not re.search(r"(?m)^[^#\n]*[\"']", text)
    return path.endswith(".properties") or any(
        explain_missing_kafka_setting(name) for name in parse_properties(text)
    )
