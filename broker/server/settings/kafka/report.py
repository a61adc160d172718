"""Prints the conversion of a server.properties as a settings file, without its secrets.

The node shows this text as its error message if it is started with a settings file of Kafka.
"""

from __future__ import annotations

from collections.abc import Sequence

from broker.server.settings import NodeSettings
from broker.server.settings.kafka.conversion import PLACEHOLDER_CLUSTER_ID, convert
from broker.settings.declared import declared_settings
from broker.settings.kafka import INCOMPLETE_CONVERSION_KEY
from broker.settings.listener_names import spec_of
from broker.settings.toml_text import format_assignment_line
from ottla.core.configs.config_spec import ConfigType
from ottla.core.text.properties import parse_properties
from ottla.core.text.redaction import without_secrets


def kafka_file_error_message(text: str, path: str, hostname: str) -> str:
    """Return the error message for Kafka's settings file `text`, with the converted settings.

    All lines but the first and the last are TOML. If the conversion has problems, or secrets were
    left out, the TOML includes an `unsolved.problems` line. No node starts with that line, so the
    incomplete file cannot be used by mistake.
    """
    result = convert(
        parse_properties(text),
        hostname=hostname,
        defaults={"cluster.id": PLACEHOLDER_CLUSTER_ID},
        guesses_lone_broker=False,
    )
    lines, secrets = [], []
    for name, value in sorted(result.settings.items()):
        spec = spec_of(name, declared_settings(NodeSettings))
        if spec is None or spec.secret or without_secrets(value) != value:
            secrets.append(name)
        elif (name, value) == ("cluster.id", PLACEHOLDER_CLUSTER_ID):
            lines.append(
                'cluster.id = ""  # from ottla-server --new-cluster-id; the same on every node'
            )
        elif spec.config_type in (ConfigType.INT, ConfigType.LONG) and value.isdecimal():
            lines.append(format_assignment_line(name, int(value), result.settings))
        else:
            lines.append(format_assignment_line(name, value, result.settings))
    notes = [
        *result.notes,
        "log.dirs and metadata.log.dir must not contain Kafka's data; 'ottla restore --from-kafka' "
        "copies that data into a new cluster, and 'ottla mirror create' copies a running Kafka",
    ]
    if result.users:
        notes.append(
            "the users of sasl.jaas.config are no settings; create the first one with "
            "'ottla-server --add-user', and the others with 'ottla user add'"
        )
    lines += _section("Not needed in Ottla", result.unused)
    lines += _section("Notes", notes)
    lines += _section("Secrets, which you must copy into this file", secrets)
    lines += _section("Problems, which you must solve in a copy of Kafka's file", result.problems)
    if count := len(secrets) + len(result.problems):
        lines.append(
            f"{INCOMPLETE_CONVERSION_KEY} = {count}  # no node starts while this line is here"
        )
    advice = "save these lines as node.toml, complete what is missing, and use that file"
    if result.problems:
        advice = "solve the problems above, and run this command again"
    title = f"{path} is a settings file of Apache Kafka, and Ottla's are written in TOML."
    return "\n".join([f"{title} The same settings for Ottla:", *lines, f"error: {advice}"])


def _section(title: str, sentences: Sequence[str]) -> list[str]:
    return ["", f"# {title}:", *(f"# - {sentence}" for sentence in sentences)] if sentences else []
