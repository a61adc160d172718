"""Converts Kafka's properties into Ottla's settings, and checks the result as a node would.

`convert` runs a series of steps on a shared `ConversionDraft`. The *source* is the Kafka
configuration. A step records a *problem* if the user must fix something before a node may start,
and a *note* for information.

`draft.refuse` records a problem and continues. `draft.drop` removes a setting and records why.
"""

from __future__ import annotations

import contextlib
import hashlib
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from broker.server.settings import NodeSettings
from broker.server.settings.admission import ignored_client_auth_settings, open_listener_faults
from broker.server.settings.check import collect_validation_errors
from broker.server.settings.folders import describe_unexpanded_path
from broker.server.settings.kafka.draft import ConversionDraft
from broker.server.settings.kafka.listeners import convert_listeners
from broker.server.settings.kafka.quorum import convert_quorum
from broker.server.settings.kafka.security import convert_security
from broker.server.settings.kafka.variables import SAFETY_PROPERTY_PATTERN, WHOLE_FILE_VARIABLE
from broker.settings.declared import declared_settings
from broker.settings.kafka import KAFKA_ALIASES, explain_missing_kafka_setting
from broker.settings.listener_names import spec_of
from broker.settings.loading import load, parse_value_with_unit, strip_quotes
from broker.settings.toml_text import format_assignment_line
from ottla.core.errors import ConfigError
from ottla.core.identifiers import NIL_UUID, uuid_text
from ottla.core.text.redaction import without_secrets
from storage.process.setting_fields import SettingSpec, environment_name

PLACEHOLDER_CLUSTER_ID: Final = uuid_text(NIL_UUID)
"""Replaces a missing cluster.id, so that the other settings can be checked."""
_KAFKA_DEFAULT_BUFFER_BYTES: Final = 102_400
"""Kafka's example files set this size, so it is rarely an operator's choice."""
_KAFKA_DEFAULT_OFFSETS_RETENTION_MINUTES: Final = 10_080
_PLACEHOLDER_PATTERN: Final = re.compile(r"\$\{.*\}|\{\{.*\}\}")
_PRINTABLE_NAME_PATTERN: Final = re.compile(r"port|[a-z]+(\.[\w-]+)+")
"""Matches the names that are safe to print.

If a password or key spans several lines and a continuation backslash is missing, its next line is
parsed as a property name. Printing such a name would leak the secret.
"""


@dataclass(frozen=True, slots=True)
class ConversionResult:
    """The result of a conversion. No node may start with `settings` while there are `problems`."""

    settings: Mapping[str, str] = field(repr=False)
    """The converted values by Ottla's names, including the secrets."""
    users: Mapping[str, str] = field(repr=False)
    """The password of each user that the source defines."""
    problems: tuple[str, ...]
    notes: tuple[str, ...]
    unused: tuple[str, ...]
    """Sentences that name the dropped settings, with the reason."""

    def environment(self) -> dict[str, str]:
        """Return the settings as a node's environment variables."""
        return {
            environment_name(name): value if strip_quotes(value) == value else f'"{value}"'
            for name, value in self.settings.items()
        }


def convert(
    properties: Mapping[str, str],
    *,
    hostname: str | None = None,
    defaults: Mapping[str, str] | None = None,
    overrides: Mapping[str, str] | None = None,
    guesses_lone_broker: bool = True,
) -> ConversionResult:
    """Convert the configuration of one node. Ottla's own settings among `properties` are kept.

    A listener without a host advertises `hostname`. `defaults` are Ottla's settings that apply if
    `properties` lacks them, and `overrides` replace values in `properties`. With
    `guesses_lone_broker`, a ZooKeeper-mode broker whose settings suggest no other brokers becomes a
    cluster of one node.
    """
    draft = ConversionDraft({name: value.strip() for name, value in properties.items()})
    _convert_names_and_units(draft)
    _convert_special_values(draft)
    draft.values = {**(defaults or {}), **draft.values, **(overrides or {})}
    _convert_cluster_id(draft)
    listeners = convert_listeners(draft, hostname)
    convert_quorum(draft, listeners, guesses_lone_broker=guesses_lone_broker)
    convert_security(draft, listeners.clients)
    _convert_folders(draft)
    for name in list(draft.values):
        if (spec := spec_of(name, declared_settings(NodeSettings))) is not None:
            _drop_value_if_invalid(draft, name, spec)
        else:
            _drop_unknown(draft, name)
    _validate_result(draft)
    unused = (f"{_printable_names(names)}: {reason}" for reason, names in draft.unused.items())
    return ConversionResult(
        draft.values,
        draft.users,
        _sanitized_lines(draft.problems),
        _sanitized_lines(draft.notes),
        _sanitized_lines(unused),
    )


def _convert_names_and_units(draft: ConversionDraft) -> None:
    """Replace Kafka's alternative names and units, such as log.retention.hours, with Ottla's."""
    values = draft.values
    for name in ("node.id", "broker.id", "log.dirs", "cluster.id"):
        if values.get(name) in ("", "-1"):  # Kafka treats these values as unset
            del values[name]
    if len({values[name] for name in ("node.id", "broker.id") if name in values}) > 1:
        draft.refuse("node.id and broker.id differ; remove one")
    written_as: dict[str, str] = {}
    for name, (ottla_name, factor) in KAFKA_ALIASES.items():
        if ottla_name in values:
            draft.drop(
                name, f"{written_as.get(ottla_name, ottla_name)} takes precedence, as in Kafka"
            )
        if (value := values.pop(name, None)) is None:
            continue
        written_as[ottla_name] = name
        if factor == 1:
            values[ottla_name] = value
        elif re.fullmatch(r"[+-]?[0-9]{1,19}", value):
            values[ottla_name] = str(int(value) * factor)
        else:
            draft.refuse(f"{name} must be a whole number, not {value!r}")
    if difference := values.pop("log.message.timestamp.difference.max.ms", None):
        values.setdefault("log.message.timestamp.before.max.ms", difference)
        values.setdefault("log.message.timestamp.after.max.ms", difference)


def _convert_special_values(draft: ConversionDraft) -> None:
    """Convert the values and defaults that mean something else in Ottla."""
    values = draft.values
    for name in ("log.retention.ms", "log.retention.bytes"):
        if draft.number(name, 0) < 0:
            values[name] = "-1"
    if draft.number("log.retention.ms", 1) == 0:
        del values["log.retention.ms"]
        draft.refuse("log.retention.*: a time of 0 deletes every record; write -1 for no limit")
    if draft.number("queued.max.request.bytes", 1) <= 0:
        draft.drop("queued.max.request.bytes", "Ottla always limits the waiting requests")
    for name in ("socket.send.buffer.bytes", "socket.receive.buffer.bytes"):
        if draft.number(name, 0) == _KAFKA_DEFAULT_BUFFER_BYTES:
            draft.drop(name, "Kafka's default would slow distant clients; buffers grow as needed")
    if draft.number("offsets.retention.minutes", 0) == _KAFKA_DEFAULT_OFFSETS_RETENTION_MINUTES:
        del values["offsets.retention.minutes"]
        draft.notes.append(
            "offsets.retention.minutes has Kafka's default of 7 days and is left out, so that a "
            "group keeps its offsets during a longer pause"
        )
    # Ottla's default session timeout needs faster heartbeats than Kafka's, so Kafka's default
    # timeout is used.
    if "broker.heartbeat.interval.ms" in values:
        values.setdefault("broker.session.timeout.ms", "9000")
    is_tiered = values.get("remote.log.storage.system.enable", "").lower() == "true"
    if is_tiered and "ottla.archive.url" not in values:
        draft.notes.append("set ottla.archive.url before you create a topic with tiered storage")


def _convert_cluster_id(draft: ConversionDraft) -> None:
    """If cluster.id is free text, which Kafka accepts and Ottla does not, replace it by its hash.

    Every node derives the same id from the same text.
    """
    cluster_id = draft.values.get("cluster.id")
    if (
        cluster_id
        and not re.fullmatch(r"[\w-]{22}", cluster_id, re.ASCII)
        and not _PLACEHOLDER_PATTERN.search(cluster_id)
    ):
        derived = uuid_text(hashlib.sha256(cluster_id.encode(errors="replace")).digest()[:16])
        draft.values["cluster.id"] = derived
        draft.notes.append(f"cluster.id must be 22 characters of base64, so it becomes {derived}")


def _convert_folders(draft: ConversionDraft) -> None:
    """Check the folders' names, and give the metadata a folder of its own, as Ottla requires.

    By default, Kafka keeps its metadata in the first log directory.
    """
    folders, metadata = draft.items("log.dirs"), draft.values.get("metadata.log.dir")
    for name, named in (("log.dirs", folders), ("metadata.log.dir", [metadata or ""])):
        for folder in named:
            if fault := describe_unexpanded_path(folder):
                draft.refuse(f"{name}: '{folder}' {fault}", name)
    if len(set(folders)) < len(folders):
        draft.refuse("log.dirs names a directory twice; name each disk once")
    if folders and draft.items("process.roles") != ["broker"] and metadata in (None, "", *folders):
        draft.values["metadata.log.dir"] = f"{(metadata or folders[0]).rstrip('/')}-metadata"


def _drop_value_if_invalid(draft: ConversionDraft, name: str, spec: SettingSpec) -> None:
    """Keep the value only if the setting allows it."""
    value = draft.values.pop(name)
    if not value and spec.default in (None, (), "") and name == spec.name:
        return
    if value.lower() in spec.choices:
        value = value.lower()
    if _PLACEHOLDER_PATTERN.search(value) and spec.name != "ssl.principal.mapping.rules":
        if name not in draft.missing:
            draft.refuse(
                f"{name} has a placeholder, which Ottla does not fill in; write the value", name
            )
        return
    try:
        parse_value_with_unit(spec, value, name)
    except ConfigError as error:
        draft.refuse(str(error).replace(f"{name}: {name}", name, 1), name)
    else:
        draft.values[name] = value


def _drop_unknown(draft: ConversionDraft, name: str) -> None:
    """Remove a name that is no setting of Ottla, and record a problem, a note or the reason."""
    base, _, ending = name.rpartition(".")
    is_setting = base in (
        *declared_settings(NodeSettings),
        *KAFKA_ALIASES,
        "client.users",
        "client.passwords",
    )
    if name == WHOLE_FILE_VARIABLE:
        report = (
            draft.refuse
            if SAFETY_PROPERTY_PATTERN.search(draft.values[name])
            else draft.notes.append
        )
        report(
            f"{name}: Ottla reads one setting from each variable; replace each line with a "
            "variable, such as KAFKA_LOG_RETENTION_HOURS for log.retention.hours"
        )
    elif re.fullmatch(r"KAFKA_[A-Z0-9_]+", name):  # see variables.py
        draft.refuse(
            f"{name}: whether Kafka applies this variable depends on its image; set it once, "
            "with the same prefix as the others (KAFKA_ or KAFKA_CFG_), or remove it"
        )
    elif ending in ("command", "file") and is_setting and draft.values[name]:
        draft.refuse(f"{name}: Ottla does not read values from a {ending}; set {base} itself")
    else:
        draft.drop(name, explain_missing_kafka_setting(name) or "Ottla has no such setting")
    draft.values.pop(name, None)


def _validate_result(draft: ConversionDraft) -> None:
    """Run a node's checks on the converted settings, and record the errors that are not reported
    yet.
    """
    required = {"node.id": "1", "cluster.id": PLACEHOLDER_CLUSTER_ID}
    for name in required:
        if name not in draft.values and name not in draft.missing:
            draft.refuse(f"{name} is missing; set it")

    def load_draft() -> NodeSettings:
        values = required | draft.values
        text = "\n".join(format_assignment_line(*item, draft.values) for item in values.items())
        return load(NodeSettings, text=text).settings

    with draft.collect_problems():
        with contextlib.suppress(ConfigError):  # the checks below report it
            _admit_the_same_clients(draft, load_draft())
        for fault in collect_validation_errors(load_draft()):
            if draft.missing.isdisjoint(re.findall(r"[\w.]+", fault)):
                draft.refuse(fault)


def _admit_the_same_clients(draft: ConversionDraft, settings: NodeSettings) -> None:
    """Add the settings with which a node admits the clients that Kafka admits, and note them."""
    if not settings.identity.is_broker:
        return
    for name in ignored_client_auth_settings(settings):
        draft.values[name] = "none"
        draft.notes.append(
            f"as in Kafka, ssl.client.auth has no effect on SASL_SSL; {name} asks its clients for "
            "a certificate"
        )
    if "allow.plaintext" not in draft.values and (faults := list(open_listener_faults(settings))):
        draft.values["allow.plaintext"] = "true"
        draft.notes += faults


def _printable_names(names: list[str]) -> str:
    printable = [name for name in names if _PRINTABLE_NAME_PATTERN.fullmatch(name)]
    hidden = len(names) - len(printable)
    if hidden:
        printable.append(f"{hidden} with an unusual name")
    return ", ".join(printable)


def _sanitized_lines(sentences: Iterable[str]) -> tuple[str, ...]:
    """Return each sentence once, on one line and without secrets."""
    return tuple(
        _escape_unprintable(without_secrets(sentence)) for sentence in dict.fromkeys(sentences)
    )


def _escape_unprintable(text: str) -> str:
    return "".join(
        character if character.isprintable() else ascii(character)[1:-1] for character in text
    )
