"""The lines that prove a translation equivalent: the real tool runs each, and so does Ottla.

tests/conformance/test_kafka_equivalents.py runs the lines of Kafka's scripts, and
tests/integration/operations/test_kcat_defaults.py those of kcat. NAME begins the names of the
topics and groups that a test has prepared.
"""

from __future__ import annotations

import shlex

_ENTRIES = [
    "--allow-principal User:eve --operation Read --topic pay",
    "--allow-principal User:eve --topic pay",
    "--allow-principal User:eve --operation Read --topic '*'",
    "--allow-principal 'User:*' --operation Read --topic pay --resource-pattern-type literal",
    "--allow-principal User:eve --operation Read --topic pay --resource-pattern-type PREFIXED",
    "--allow-principal User:eve --allow-host 10.0.0.7 --operation Read --topic pay",
    "--allow-principal User:eve --allow-principal 'User:*' --operation Read --topic pay",
    "--allow-principal User:CN=eve,O=shop --operation read --topic pay",
    "--allow-principal ' User:eve' --operation Read --topic 'pay '",
    "--allow-principal User:eve --operation Read --topic pay,tax",
    "--allow-principal User:eve --operation Write --operation AlterConfigs --topic pay --topic tax",
    "--allow-principal User:eve --operation Describe --cluster --group pay",
    "--allow-principal User:eve --producer --topic pay --group pay --cluster",
    "--allow-principal User:eve --consumer --topic pay --group pay",
    "--allow-principal User:eve --producer --consumer --topic pay --group pay "
    "--transactional-id pay",
    "--deny-principal User:eve --operation Read --topic pay",
    "--deny-principal User:eve --deny-host 10.0.0.7 --topic pay",
    "--allow-principal 'User:*' --allow-host 10.0.0.7 --deny-principal User:eve --operation Read "
    "--topic pay",
]
ADDING_RIGHTS = [f"kafka-acls.sh --add {options}" for options in _ENTRIES]
REMOVING_RIGHTS = [
    f"kafka-acls.sh --remove --force {options}" for options in [*_ENTRIES, "--topic pay"]
]
_RESET = "kafka-consumer-groups.sh --reset-offsets --group NAME-a"
_TOPIC = "--entity-type topics --entity-name NAME-a"
CHANGING = [
    "kafka-topics.sh --create --topic NAME-new",
    "kafka-topics.sh --create --topic NAME-new --partitions 3 --replication-factor 1 "
    "--config retention.ms=7200000 --config cleanup.policy=compact,delete --if-not-exists",
    "kafka-topics.sh --delete --topic NAME-a --if-exists",
    "kafka-topics.sh --alter --topic NAME-a --partitions 3",
    f"kafka-configs.sh --alter {_TOPIC} --add-config cleanup.policy=[compact,delete],flush.ms=9",
    "kafka-configs.sh --alter --topic NAME-a --add-config retention.ms=-1",
    f"kafka-configs.sh --alter {_TOPIC} --delete-config retention.ms",
    "kafka-consumer-groups.sh --delete --group NAME-a",
    "kafka-consumer-groups.sh --delete --group NAME-a --group NAME-ab",
    "kafka-consumer-groups.sh --delete-offsets --topic NAME-a --group NAME-a",
    "kafka-consumer-groups.sh --delete-offsets --group NAME-a --topic NAME-a:1",
    f"{_RESET} --topic NAME-a --to-earliest --execute",
    f"{_RESET} --topic NAME-a --to-latest --execute",
    f"{_RESET} --topic NAME-a:0 --to-offset 99 --execute",
    f"{_RESET} --topic NAME-a --shift-by -1 --execute",
]
PREVIEWING = [
    f"{_RESET} --topic NAME-a --to-earliest --dry-run",
    f"{_RESET} --topic NAME-a --to-latest",
]
CONSUMING = [
    "kcat -C -t NAME -e -q",
    "kcat -C -t NAME -p 0 -o beginning -c 2 -K:",
    r"kcat -C -t NAME -e -f '%o %k=%s\n'",
    r"kcat -C -t NAME -e -f '{\"value\":%s}\a\033\65\x41\0x42 \\ \%o\n'",
]
ALL = [*ADDING_RIGHTS, *REMOVING_RIGHTS, *CHANGING, *PREVIEWING, *CONSUMING]


def words(line: str, bootstrap: str, name: str = "NAME") -> list[str]:
    """Return the tool and its arguments, with the cluster's address as the first option."""
    tool, *arguments = shlex.split(line.replace("NAME", name))
    return [tool, "-b" if tool == "kcat" else "--bootstrap-server", bootstrap, *arguments]
