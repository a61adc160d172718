"""Starts a node from the variables and the mounted files of a Kafka service."""

from __future__ import annotations

import argparse
import os
import re
import socket
import sys
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final

from broker.main import EXIT_USAGE, main
from broker.server.settings import NodeSettings
from broker.server.settings.kafka.conversion import ConversionResult, convert
from broker.server.settings.kafka.variables import (
    BITNAMI_CERTIFICATES_FOLDER,
    SECRETS_FOLDER,
    properties_from_environment,
)
from broker.settings.declared import declared_settings
from controller.generated.metadata_pb2 import ScramCredentialRecord
from controller.quorum.first_users import new_user_credentials
from ottla.core.errors import ConfigError
from ottla.core.text.properties import parse_properties, property_value, read_properties_text
from ottla.core.text.text_files import read_text_file
from ottla_server.container.discovery import convert_with_quorum
from ottla_server.container.serving import announce_and_create_topics
from ottla_server.container.volumes import folder_settings
from ottla_server.container.wurstmeister import declared_topics, with_command_results
from storage.process.setting_fields import LISTENER_PREFIX, environment_name

IMAGE_VARIABLES: Final = {
    "OTTLA_LOG_DIRS": "/var/lib/ottla/log",
    "OTTLA_METADATA_LOG_DIR": "/var/lib/ottla/metadata",
}
"""The Dockerfile sets these."""
_DEFAULTS: Final = {"cluster.id": "b3R0bGEtY29udGFpbmVyMQ", "node.id": "1"}
_ERROR_HEADING: Final = (
    "Ottla cannot start in Kafka's place (a setting a.b is the variable KAFKA_A_B):"
)
_SETTINGS_FOLDERS: Final = (
    "/mnt/shared/config",
    "/bitnami/kafka/config",
    "/opt/bitnami/kafka/config",
    "/opt/kafka/config",
    "/etc/kafka/docker",
    "/etc/kafka",
)


def start(arguments: Sequence[str]) -> None:
    parser = argparse.ArgumentParser(prog="kafka-server-start")
    parser.add_argument("file", nargs="?")
    parser.add_argument("--override", action="append", default=[], metavar="NAME=VALUE")
    parser.add_argument("--check", action="store_true", help="print the settings, and end")
    options = parser.parse_args(arguments)
    flags = ["--check"] if options.check else []
    if has_ottla_variables(os.environ):
        main(flags)
        return
    try:
        conversion = convert_environment(
            os.environ, options.file, options.override, joins=not options.check
        )
    except ConfigError as error:
        parser.exit(EXIT_USAGE, f"error: {error}\n")
    topics, topic_notes = declared_topics(os.environ)
    for note in (*conversion.notes, *conversion.unused, *notes_on_users(conversion), *topic_notes):
        sys.stderr.write(f"note: {note}\n")
    for name in [name for name in os.environ if name.startswith("KAFKA_")]:
        del os.environ[name]  # the node would report that it ignores them
    os.environ.update(conversion.environment())

    def first_users() -> list[ScramCredentialRecord]:
        return [
            record for user in conversion.users.items() for record in new_user_credentials(*user)
        ]

    main(
        flags,
        first_users=first_users if conversion.users else None,
        beside_node=partial(announce_and_create_topics, topics=topics),
    )


def notes_on_users(conversion: ConversionResult) -> list[str]:
    if not conversion.users:
        return []
    users = f"the users {', '.join(conversion.users)}"
    if "controller" in conversion.settings["process.roles"]:
        return [f"{users} are created only with a new cluster; change them with 'ottla user'"]
    return [
        f"{users} are not created, because this node is no controller; set OTTLA_ADD_USER and "
        "OTTLA_ADD_USER_PASSWORD_FILE on new controllers, and add the others with 'ottla user add'"
    ]


def has_ottla_variables(environment: Mapping[str, str]) -> bool:
    """Return whether the user has given a node's setting as an OTTLA_ variable."""
    known = {environment_name(name) for name in declared_settings(NodeSettings)}
    return any(
        name in known or name.startswith(environment_name(LISTENER_PREFIX))
        for name, value in environment.items()
        if IMAGE_VARIABLES.get(name) != value
    )


def convert_environment(
    environment: Mapping[str, str],
    file: str | None = None,
    overrides: Sequence[str] = (),
    *,
    joins: bool = False,
) -> ConversionResult:
    """Return the settings of the node. Raises a ConfigError that lists all problems.

    With `joins`, a broker that uses ZooKeeper looks for its cluster there, and stays registered.
    """
    environment = with_command_results(environment)
    file = file or _find_mounted_file("server.properties")
    file_properties = parse_properties(read_properties_text(file)) if file else {}
    properties = properties_from_environment(environment, file_properties) | parse_properties(
        "\n".join(overrides)
    )
    _read_store_passwords(properties)
    _find_bitnami_stores(properties)
    # Without any setting, apache/kafka advertises localhost.
    hostname = socket.gethostname() if properties else "localhost"
    problems, folders = [], {}
    try:
        if logins := _read_jaas_server_sections(environment):
            properties.setdefault("sasl.jaas.config", logins)
    except ConfigError as error:
        problems.append(str(error))
    try:
        folders = folder_settings(properties)
    except ConfigError as error:
        problems.append(str(error))

    def checked(properties: Mapping[str, str]) -> ConversionResult:
        conversion = convert(properties, hostname=hostname, defaults=_DEFAULTS, overrides=folders)
        if all_problems := dict.fromkeys([*problems, *conversion.problems]):
            raise ConfigError("\n- ".join([_ERROR_HEADING, *all_problems]))
        return conversion

    if not folders:
        return checked(properties)
    return convert_with_quorum(properties, folders, checked, joins=joins)


def _read_store_passwords(properties: dict[str, str]) -> None:
    """Read the passwords of key stores from files, as apache/kafka and cp-kafka do.

    A store that lacks its password reports that later.
    """
    for part in ("ssl.keystore", "ssl.key", "ssl.truststore"):
        if name := properties.pop(f"{part}.credentials", ""):
            try:
                properties[f"{part}.password"] = property_value(
                    read_text_file(f"{SECRETS_FOLDER}/{name}")
                )
            except ConfigError as error:
                sys.stderr.write(f"note: {part}.credentials: {error}\n")


def _find_bitnami_stores(properties: dict[str, str]) -> None:
    """Point paths below /opt/bitnami to the files that are mounted below /bitnami.

    Bitnami's image copies those files to /opt/bitnami.
    """
    for name, value in properties.items():
        mounted = value.removeprefix("/opt")
        if value.startswith(BITNAMI_CERTIFICATES_FOLDER) and os.path.isfile(mounted):
            properties[name] = mounted


def _find_mounted_file(name: str) -> str | None:
    """Return the path of a mounted settings file with this name, or None.

    The image's own files are empty and do not count. They exist because scripts edit and name them.
    """
    files = (f"{folder}/{name}" for folder in _SETTINGS_FOLDERS)
    return next((file for file in files if os.path.isfile(file) and os.path.getsize(file)), None)


def _read_jaas_server_sections(environment: Mapping[str, str]) -> str:
    """Return the KafkaServer sections of the JAAS file, without comments."""
    options = environment.get("KAFKA_OPTS", "")
    match = re.search(r"java\.security\.auth\.login\.config=+([^\s\"']+)", options)
    file = match[1] if match else _find_mounted_file("kafka_jaas.conf")
    if file is None:
        return ""
    quoted = r'"(?:[^"\\]|\\.)*"'
    text = re.sub(rf"(?s)({quoted})|//[^\n]*|/\*.*?\*/", r"\1", read_text_file(file))
    return " ".join(re.findall(rf'\bKafkaServer\s*\{{((?:{quoted}|[^"}}])*)\}}', text))
