"""The variables of wurstmeister/kafka that are no settings of Kafka: topics and shell commands."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Mapping
from typing import Final

from broker.control.requests import NewTopic
from broker.settings.loading import strip_quotes
from ottla.core.errors import ConfigError

COMMAND_SECONDS_MAX: Final = 30.0
_VARIABLE_BY_COMMAND: Final = {
    "HOSTNAME_COMMAND": "KAFKA_ADVERTISED_HOST_NAME",
    "PORT_COMMAND": "KAFKA_ADVERTISED_PORT",
    "BROKER_ID_COMMAND": "KAFKA_BROKER_ID",
    "RACK_COMMAND": "KAFKA_BROKER_RACK",
}
"""Each command, and the variable whose default is the command's output."""
_TOPIC_ENTRY: Final = re.compile(
    r"(?!--)(?P<name>[\w.-]+)"  # some files append options of kafka-topics
    r"(:(?P<partitions>\d{1,9})(:(?P<replicas>\d{1,4})(:(?P<policy>[a-z,]*))?)?)?",
    re.ASCII,
)


def declared_topics(environment: Mapping[str, str]) -> tuple[list[NewTopic], list[str]]:
    """Return the topics of KAFKA_CREATE_TOPICS, and a note for each malformed entry.

    Such an entry does not prevent the start, because Kafka's images start with it too.
    """
    text = strip_quotes(environment.get("KAFKA_CREATE_TOPICS", ""))
    separators = environment.get("KAFKA_CREATE_TOPICS_SEPARATOR") or ","
    topics, notes = [], []
    for entry in re.findall(rf"[^{re.escape(separators)}\s]+", text):
        if match := _TOPIC_ENTRY.fullmatch(entry):
            partitions, replicas = int(match["partitions"] or -1), int(match["replicas"] or -1)
            configs = {"cleanup.policy": match["policy"]} if match["policy"] else {}
            topics.append(NewTopic(match["name"], partitions, replicas, configs=configs))
        else:
            notes.append(
                f"KAFKA_CREATE_TOPICS: {entry!r} is not created; write name:partitions:replicas, "
                "optionally followed by :compact"
            )
    return topics, notes


def with_command_results(environment: Mapping[str, str]) -> dict[str, str]:
    """Run the commands whose output the variables need.

    Raises ConfigError if one prints nothing.
    """
    result = dict(environment)
    for command, variable in _VARIABLE_BY_COMMAND.items():
        placeholder = f"_{{{command}}}"
        dependent_variables = [name for name, value in environment.items() if placeholder in value]
        is_default = not environment.get(variable) and not _is_superseded(variable, environment)
        if not (environment.get(command) and (dependent_variables or is_default)):
            continue
        output = _run_command(command, environment)
        result |= {name: result[name].replace(placeholder, output) for name in dependent_variables}
        if is_default:
            result[variable] = output
    return result


def _is_superseded(variable: str, environment: Mapping[str, str]) -> bool:
    return variable.startswith("KAFKA_ADVERTISED_") and "KAFKA_ADVERTISED_LISTENERS" in environment


def _run_command(command: str, environment: Mapping[str, str]) -> str:
    try:
        output = subprocess.run(
            ["/bin/bash", "-c", environment[command]],
            env=environment,
            stdout=subprocess.PIPE,
            text=True,
            errors="replace",
            timeout=COMMAND_SECONDS_MAX,
            check=False,
        ).stdout.strip()
    except subprocess.TimeoutExpired:
        output = ""
    if not output:
        raise ConfigError(
            f"{command} printed nothing (this image has no docker, curl, wget or route); "
            "remove the command, and write its result into the variables"
        )
    return output
