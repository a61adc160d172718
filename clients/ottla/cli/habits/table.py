"""The table that translates the command lines of kcat, rpk, Docker and Kafka's scripts into
Ottla's.

rules.py explains the notation. To support another command, add a row here and a test case to
tests/support/client/habits.py. A translation is presented to the user as "the closest command", not
as an equivalent, until equivalence.py lists it as tested against the real tool.

In short, a rule's key is an option's names, followed by a pattern for its value. Its result is a
template of Ottla's options, in which {0} is the value, and "" drops the option. A `Field` saves the
value for a function that runs after the whole line is read. A `ForeignCommand` begins with the
typed command, Ottla's command, and the options that the line must have.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from ottla.cli.habits import combinations as combine
from ottla.cli.habits import rights
from ottla.cli.habits.rules import (
    AmbiguousOption,
    CommandLine,
    Each,
    Field,
    ForeignCommand,
    Rules,
    Unsupported,
)

TOOL_NAME_PATTERN: Final = r"(?:\S*/)?(?:kcat|kafkacat|rpk|docker[ -]compose|docker|compose)"
"""The names of other tools. They are dropped from the start of a line."""
OPTIONS_BEFORE_COMMAND: Final = "-b|-X|-F|--bootstrap-server|--brokers|--command-config|--profile"
"""Options with a value that may precede the command."""
OPTIONS_BEFORE_SUBCOMMAND: Final = "--bootstrap-server|--command-config"
"""Options with a value that may stand between a command and its subcommand."""

COMMAND_SYNONYMS: Final = {
    r"(?:\S*[/\\])?kafka-([a-z-]+)(?:\.sh|\.bat)?": r"\1",
    r"(?:security|acl) (acl|user)": r"\1",
    r"(topic|group|acl|config|user|broker|schema)s": r"\1",
    r"(?:consumer|share)-groups?": "group",
    r"(topic|group|acl|user|broker|schema|txn) ls": r"\1 list",
    r"(topic|group|schema) (?:rm|remove)": r"\1 delete",
    r"(topic|group|broker) (?:info|show|get|inspect)": r"\1 describe",
    r"(list|create|describe|delete) (topic|group)s?": r"\2 \1",
    r"log(?= (?:-[fnd]|--(?:follow|lines|tail|data)|[0-9]))": "logs",
    r"cluster (?:info|metadata|status|describe|cluster-id)|container status|ps|info": "status",
    r"broker-api-versions|cluster brokers|(?:redpanda )?admin brokers list": "broker list",
    r"log-dirs|cluster logdirs describe": "broker list",
    r"cluster health": "doctor",
    r"(?:container |redpanda )?start|server-start": "up",
    r"(?:container |redpanda )?stop|server-stop": "down",
    r"cluster (?:txn|transactions)|transactions": "txn",
    r"txn describe-producers": "txn producers",
    r"cluster quotas?": "quota",
    r"cluster partitions (?:move-status|balancer-status)": "reassign status",
    r"user (?:create|update)": "user add",
    r"user delete": "user remove",
    r"registry (?:subject|schema) (list|delete)": r"schema \1",
    r"registry schema get": "schema show",
    r"topic trim(?:-prefix)?": "topic delete-records",
    r"metadata-quorum": "quorum",
    r"dump-log": "log dump",
    r"cluster partitions list": "topic list",
}
"""Regular expressions for the first words of a line, with their replacements, applied in order."""

_LOGIN_ADVICE = Unsupported(
    "use --user, --password-file, --sasl-mechanism and --tls-ca, or store these in "
    "~/.config/ottla/clusters.toml and use --cluster NAME"
)
_CLIENT_PROPERTY_OPTIONS = (
    "-X|--property|--consumer-property|--producer-property|--command-property"
)
"""The options with which other tools set a client property."""
_FORMATTER_PROPERTY_OPTIONS = "--property|--formatter-property|--reader-property"
"""The options with which Kafka's console tools set a property of a formatter or reader."""

COMMON_RULES: Final[Rules] = {
    "--bootstrap-server|--bootstrap-servers|--broker-list|--brokers .*": "--bootstrap {0}",
    r"-X (?:brokers|bootstrap\.servers|metadata\.broker\.list)=(.*)": "--bootstrap {1}",
    r"-X tls\.enabled=true": "--tls",
    r"-X (?:tls\.ca|ssl\.ca\.location)=(.*)": "--tls-ca {1}",
    rf"{_CLIENT_PROPERTY_OPTIONS} (?:user|pass|(?:sasl|ssl|tls|security)\..*?)=.*": _LOGIN_ADVICE,
    f"{_CLIENT_PROPERTY_OPTIONS} .*": Unsupported(
        "the command takes no client settings; --help lists its options"
    ),
    "-F|--command-config|--consumer.config|--producer.config|--password .*": _LOGIN_ADVICE,
    "--zookeeper .*": Unsupported("name a broker with --bootstrap"),
    "--profile .*": "--cluster {0}",
    "--tls-enabled": "--tls",
    "--tls-truststore .*": "--tls-ca {0}",
    "--format|--output|-o json": "--json",
    "-J": "--json",
    "--quiet": "--names",
    "--dry": "--dry-run",
    "--no-confirm|--force": "--yes",
    "-t .*": "--topic {0}",
    "-g .*": "--group {0}",
    "-p .*": "--partition {0}",
}
"""Fallback rules for all commands.

Such a rule applies only if Ottla's command lacks the typed option and has the translated option.
"""

_TOPIC_RULES: Rules = {"-t|--topic .*": "{0}"}
_GROUP_RULES: Rules = {"-g|--group .*": "{0}"}
_NO_REGEX_RULES: Rules = {
    "-r|--regex": Unsupported("name each topic; 'ottla topic list --names' prints the names")
}
_OFFSET_OPTIONS = "-o|--offset"
_TIME_PATTERN = r"[0-9]{13}|[0-9]{10}|-[0-9a-z]+|[0-9]{4}-[0-9-]{5}(?:T[0-9:.]+Z)?"
_KEY_SEPARATOR_WARNING = AmbiguousOption(
    "{name} is --key-separator, so each line is cut in two at '{0}'. To send records with this "
    "key, use --key instead",
    "Cut each line at '{0}'",
)
_USE_DOCTOR_ADVICE = Unsupported("'ottla doctor' names the partitions that have a problem")
_ENTITY_RULES: Rules = {
    "--entity-type .*": Field("type"),
    "--entity-name .*": Field("name"),
    "--entity-default": Field("default"),
}
_ACL_FILTER_RULES: Rules = {
    "--allow-principal .*": Field("allow"),
    "--deny-principal .*": Field("deny"),
    "--topic .*": Field("topic"),
    "--group .*": Field("group"),
    "--transactional-id .*": Field("transactional-id"),
    "--cluster !": Field("cluster"),
    "--resource-pattern-type (?i:literal)": Field("literal"),
}
_CONFIG_COMMANDS = ("config set", "config unset", "config describe")
_QUOTA_COMMANDS = ("quota set", "quota unset", "quota describe")

RULES_BY_COMMAND: Final[dict[str, Rules]] = {
    "consume": {
        **_TOPIC_RULES,
        "-C|-q|-u|--new-consumer": "",
        "-G .*": "--group {0}",
        "-n 0": AmbiguousOption("-n 0 prints no record; to read without a limit, leave it out"),
        "-c|--num .*": "--max-messages {0}",
        "-f .*%.*": "--format {0}",
        "-K .*": Field("-K"),
        "-D .*": Field("line"),
        "-O": Field("-O"),
        "-Z": Unsupported("--json shows which keys and values are null"),
        "-s (?:(?:key|value)=)?avro": "--decode",
        "-r https?://.*": "--registry {0}",
        "-r|--regex": Field("regex"),
        "--include|--whitelist .*": "--pattern {0}",
        f"{_OFFSET_OPTIONS} beginning|start|oldest|earliest": "--from-beginning",
        f"{_OFFSET_OPTIONS} end|newest|latest": "--from end",
        f"{_OFFSET_OPTIONS} stored": Unsupported("--group GROUP continues at the group's offsets"),
        f"{_OFFSET_OPTIONS} -[1-9][0-9]*": "--from {0}",
        f"{_OFFSET_OPTIONS} :end": "--to-end",
        f"{_OFFSET_OPTIONS} ([0-9]+):end": "--from {1} --to-end",
        f"{_OFFSET_OPTIONS} ([0-9]+):([0-9]+)": "--from {1} --until {2}",
        f"{_OFFSET_OPTIONS} :([0-9]+)": "--until {1}",
        f"{_OFFSET_OPTIONS} s@([0-9]{{13}})": "--from {1}",
        f"{_OFFSET_OPTIONS} e@([0-9]{{13}})": "--until {1}",
        f"{_OFFSET_OPTIONS} @([0-9]{{10}})": "--from @{1}",
        f"{_OFFSET_OPTIONS} @(?![0-9]{{10}}:)({_TIME_PATTERN}):?": "--from {1}",
        f"{_OFFSET_OPTIONS} @(?![0-9]{{10}}:)({_TIME_PATTERN}):end": "--from {1} --to-end",
        f"{_OFFSET_OPTIONS} @(-[0-9a-z]+):(-[0-9a-z]+)": "--from {1} --until {2}",
        f"{_OFFSET_OPTIONS} @([0-9]{{13}}):([0-9]{{13}})": "--from {1} --until {2}",
        f"{_OFFSET_OPTIONS} [se]?@.*": Unsupported("use --from and --until with a time"),
        "-p|--partitions [0-9]+,.*": Unsupported("read one partition with --partition, or all"),
        "--partitions .*": "--partition {0}",
        "--timeout-ms .*": "--timeout {0}ms",
        "--read-committed": "--isolation read_committed",
        "--isolation-level .*": "--isolation {0}",
        rf"{_CLIENT_PROPERTY_OPTIONS} isolation\.level=(.*)": "--isolation {1}",
        rf"{_CLIENT_PROPERTY_OPTIONS} group\.id=(.*)": "--group {1}",
        rf"{_CLIENT_PROPERTY_OPTIONS} auto\.offset\.reset=(?:earliest|beginning|smallest)": (
            "--from-beginning"
        ),
        **{
            rf"{_FORMATTER_PROPERTY_OPTIONS} print\.{name}=(true|false)": Field(f"print.{name}")
            for name in ("key", "value", "timestamp", "partition", "offset", "headers")
        },
        rf"{_FORMATTER_PROPERTY_OPTIONS} key\.separator=(.*)": Field("key"),
        rf"{_FORMATTER_PROPERTY_OPTIONS} line\.separator=(.*)": Field("line"),
        rf"{_FORMATTER_PROPERTY_OPTIONS} schema\.registry\.url=(.*)": "--registry {1}",
        rf"{_FORMATTER_PROPERTY_OPTIONS} (?:key|value)\.deserializer=.*StringDeserializer": "",
        r"--formatter .*\.DefaultMessageFormatter": "",
        "--formatter|--key-deserializer|--value-deserializer|-s .*": Unsupported(
            "--decode prints records as text, and --format chooses their fields"
        ),
        "--use-schema-registry": "--decode",
    },
    "produce": {
        "-t|--topic .*": Field("topic"),
        "-P|-q|--sync": "",
        r"-k|-K (?=.*[^\W_])(?!(?:\\t|\W)+$).*": _KEY_SEPARATOR_WARNING,
        r"-H|--header ([^=:\s]+): ?([^=]*)": "--header {1}={2}",
        r"-f|--format %k([^%{]+)%v\\n": "--key-separator {1}",
        r"-f|--format %v\\n": "",
        r"-f .*%[kv].*\\n": Unsupported("use --key-separator, or --records for lines of JSON"),
        "-l .*": "--file {0}",
        "-p|--partition -1": "",
        "-Z": Unsupported("with --key-separator, --tombstone sends each empty value as null"),
        "-D .*": Unsupported("a record is one line, or with --whole the whole input"),
        "-c .*": Unsupported("limit the input, as in 'head -n 10 FILE | ottla produce TOPIC'"),
        "--acks|--request-required-acks -1": "--acks all",
        "--request-required-acks .*": "--acks {0}",
        "--compression-codec !": "--compression gzip",
        "--compression-codec .*": "--compression {0}",
        "--schema-id topic": "--encode",
        r"-X (?:topic\.)?partitioner=(murmur2_random|consistent_random)": "--partitioner {1}",
        r"-X (?:topic\.)?partitioner=.*": Unsupported(
            "--partitioner has the defaults of Java and kcat"
        ),
        f"{_CLIENT_PROPERTY_OPTIONS} acks=-1": "--acks all",
        f"{_CLIENT_PROPERTY_OPTIONS} acks=(.*)": "--acks {1}",
        rf"{_CLIENT_PROPERTY_OPTIONS} compression\.(?:type|codec)=(.*)": "--compression {1}",
        rf"{_CLIENT_PROPERTY_OPTIONS} transactional\.id=(.*)": "--transactional-id {1}",
        rf"{_FORMATTER_PROPERTY_OPTIONS} parse\.key=(.*)": Field("parse.key"),
        rf"{_FORMATTER_PROPERTY_OPTIONS} key\.separator=(.*)": Field("key"),
    },
    "topic create": {
        **_TOPIC_RULES,
        "--replicas .*": "--replication-factor {0}",
        "--topic-config .*": "--config {0}",
        "--compact": "--config cleanup.policy=compact",
        "-d": "--dry-run",
        "--replica-assignment .*": Unsupported("create the topic, then use 'ottla reassign apply'"),
    },
    "topic list": {
        **_NO_REGEX_RULES,
        "-i": "--internal",
        "--exclude-internal": "",
        "-d|--detailed": Unsupported("'ottla topic describe TOPIC' shows the partitions"),
    },
    "topic describe": {
        **_TOPIC_RULES,
        **_NO_REGEX_RULES,
        "-a|-c|-p|-s|--print-all|--print-configs|--print-partitions|--print-summary": "",
        "--under-replicated-partitions|--unavailable-partitions": _USE_DOCTOR_ADVICE,
        "--under-min-isr-partitions|--at-min-isr-partitions": _USE_DOCTOR_ADVICE,
    },
    "topic delete": {**_TOPIC_RULES, **_NO_REGEX_RULES},
    "topic undelete": _TOPIC_RULES,
    "topic add-partitions": {
        **_TOPIC_RULES,
        "-n|--num .*": "--add {0}",
        "--partitions .*": "--total {0}",
    },
    "topic delete-records": {
        **_TOPIC_RULES,
        f"{_OFFSET_OPTIONS} .*": "--before {0}",
        "-p|--partitions .*": Each("--partition {0}"),
        "--offset-json-file .*": Unsupported("use --partition and --before for each topic"),
    },
    **{name: {**_ENTITY_RULES, "--broker-defaults": "--all-brokers"} for name in _CONFIG_COMMANDS},
    **dict.fromkeys(_QUOTA_COMMANDS, _ENTITY_RULES),
    "group list": {"-s|--states .*": "--state {0}"},
    "group describe": {
        **_GROUP_RULES,
        "--all-groups": Unsupported("'ottla group list' shows all groups with their lag"),
        "--members|--offsets|--state|--verbose|-s|-c|--print-summary|--print-commits": "",
    },
    "group delete": _GROUP_RULES,
    "group delete-offsets": {"-t|--topic .*": Field("topic"), "-g|--group .*": Field("group")},
    "group reset-offsets": {
        **_GROUP_RULES,
        "--to start": "--to-earliest",
        "--to end": "--to-latest",
        "--to .*": "--to-datetime {0}",
        "--topics .*": Each("--topic {0}"),
        "--allow-new-topics": "",
        "--to-group .*": "--from-group {0}",
        "--to-current": Unsupported("'ottla group export-offsets' prints the current offsets"),
        "--by-duration PT([0-9]+)H(?:0M)?(?:0S)?": "--to-datetime -{1}h",
        "--by-duration PT(?:0H)?([0-9]+)M(?:0S)?": "--to-datetime -{1}m",
        "--by-duration .*": Unsupported("use --to-datetime, as in --to-datetime -2h"),
    },
    "broker list": {"--describe": ""},
    "txn describe": {"--transactional-id .*": "{0}"},
    "quorum describe": {"--status|--replication": ""},
    "schema show": {"--schema-version latest": "", "--schema-version .*": "--version {0}"},
    "schema delete": {"--schema-version .*": "--version {0}"},
    "user add": {
        "-p|--password|--new-password .*": Unsupported(
            "the command asks for the password, or reads --new-password-file"
        )
    },
    "log dump": {"--files .*": Each("{0}"), "--print-data-log|--deep-iteration": "--records"},
    "acl list": _ACL_FILTER_RULES,
    "dlt show": _TOPIC_RULES,
    "dlt retry": _TOPIC_RULES,
    "dlt purge": _TOPIC_RULES,
    "up": {
        "-d !": "--detach",
        "-d kafka|broker|redpanda": AmbiguousOption(
            "-d is --data, so the cluster's folder is '{0}'. To leave it running, use --detach"
        ),
        "--wait": "--detach",
        "-p ([0-9]+):[0-9]+": "--port {1}",
        "--nodes .*": "--brokers {0}",
        "-e|--env|--override .*": Unsupported("use --set with Kafka's name of the setting"),
    },
    "down": {"-v|--volumes": "--delete", "--remove-orphans": ""},
    "logs": {"--tail [0-9]+": "--lines {0}", "-t|--timestamps": ""},
    "status": {"-a|--all": ""},
}
"""The rules for each Ottla command, whether the user typed its own name or another tool's command.

These rules also see ordinary Ottla command lines, whose meaning must not change. So if the command
has the option itself, the rule must match only values that the command rejects, or its result must
be an `AmbiguousOption`.
"""

FOREIGN_ARGUMENT_PATTERNS: Final = {"consume": r"\^"}
"""For each command, a pattern for the start of arguments that only another tool accepts."""
OPTION_COMBINERS_BY_COMMAND: Final[dict[str, Callable[[CommandLine], None]]] = {
    "consume": combine.consume,
    "produce": combine.produce,
    "group delete-offsets": combine.put_group_first,
    "acl list": rights.show,
    **dict.fromkeys(_CONFIG_COMMANDS + _QUOTA_COMMANDS, combine.entities),
}
"""For each Ottla command, the function that translates options that depend on each other."""

_FROM_BEGINNING_DEFAULT = {"--from-beginning": "--from --to-end --until --last"}
"""A default: --from-beginning is added unless the line has one of the options in the value."""
_READ_COMMITTED_DEFAULT = {"--isolation read_committed": ""}
_KCAT_DEFAULTS = {**_FROM_BEGINNING_DEFAULT, **_READ_COMMITTED_DEFAULT}
_KCAT_RULES: Rules = {
    "-v|-E|-L|-Q": "",
    "-m .*": "",
    "-d .*": Unsupported("set OTTLA_DEBUG=1"),
}
_KCAT_CONSUME_RULES: Rules = {**_KCAT_RULES, "-f .*": "--format {0}", "-o [0-9]+": "--from {0}"}
_KCAT_PRODUCE_RULES: Rules = {
    **_KCAT_RULES,
    "-k .*": "--key {0}",
    "-l": Field("lines"),
    "-H [^=]*": Unsupported("for a null header, use --records"),
}
_RPK_CONSUME_RULES: Rules = {
    "-n|--num 0": "",
    "-f|--format json": "--json",
    "-f|--format .*%T.*": Unsupported("in Ottla's --format, %T is the timestamp, as in kcat"),
    "-f .*": "--format {0}",
    f"{_OFFSET_OPTIONS} [+]?[0-9]+": "--from {0}",
    "-b|--balancer range|roundrobin|(?:cooperative-)?sticky": Unsupported(
        "Ottla chooses the assignor"
    ),
    "--pretty-print": "",
}
_KAFKA_SCRIPT_RULES: Rules = {
    "--list|--create|--describe|--delete|--alter|--reset-offsets|--delete-offsets": "",
}
"""In Kafka's scripts, these options choose the command."""
_ALTER_RULES: Rules = {
    "--alter": "",
    "-t|--topic .*": Field("topic"),
    "-s|--set|-c|--config .*": Field("set"),
    "-d|--delete|--delete-config .*": Field("delete"),
    "--append .*": Field("append"),
    "--subtract .*": Field("subtract"),
}
_CONFIG_RULES: Rules = {
    **_KAFKA_SCRIPT_RULES,
    "--add-config|--delete-config .*": Each("{0}"),
}
_SCRAM_RULES: Rules = {
    **_KAFKA_SCRIPT_RULES,
    "--entity-type|--add-config|--delete-config .*": "",
    "--entity-name|--user .*": "{0}",
}
_QUOTA_OPTIONS = "--entity-type=(users|clients|ips)|--user|--client|--ip"
_ACL_RULES: Rules = {
    **_ACL_FILTER_RULES,
    "--add|--remove": Field("script"),
    "--allow-host .*": Field("allow-host"),
    "--deny-host .*": Field("deny-host"),
    "--operation .*": Field("operation"),
    "--producer": Field("produce"),
    "--consumer": Field("consume"),
    "--resource-pattern-type (?i:prefixed)": "--prefix",
    "--force|--no-confirm": Field("confirmed"),
    "-d": "--dry-run",
}
_RESET_OFFSETS_ADVICE = Unsupported(
    "a group continues at its offsets; 'ottla group reset-offsets' changes them"
)
_CONSUME_OR_PRODUCE_NOTE = (
    "Ottla does not guess the direction; to send records, use 'ottla produce'."
)
_EXECUTE_DEFAULT = {"--execute": "--dry-run"}


FOREIGN_COMMANDS: Final = (
    ForeignCommand("version", "", defaults={"--version": ""}),
    ForeignCommand("", "", "-V", {"-V": "--version"}),
    ForeignCommand("help", "", defaults={"--help": ""}),
    # Docker
    ForeignCommand("up", "up", rules={"-d": "--detach"}),
    # rpk
    ForeignCommand("group delete", "group delete", defaults=_EXECUTE_DEFAULT),
    ForeignCommand("group offset-delete", "group delete-offsets", defaults=_EXECUTE_DEFAULT),
    ForeignCommand(
        "topic consume",
        "consume",
        rules=_RPK_CONSUME_RULES,
        defaults={**_FROM_BEGINNING_DEFAULT, "--json": "--format --key"},
    ),
    ForeignCommand(
        "topic produce",
        "produce",
        rules={"-k .*": "--key {0}"},
        defaults={"--compression snappy": ""},
    ),
    ForeignCommand(
        "topic alter",
        "topic add-partitions",
        "-p|--partitions",
        {"-p .*": "--total {0}"},
    ),
    ForeignCommand(
        "topic alter(?:-config)?",
        "config set",
        "-s|--set|-c|--config|--append|--subtract",
        _ALTER_RULES,
        combine=combine.move_topics_to_options,
    ),
    ForeignCommand(
        "topic alter(?:-config)?",
        "config unset",
        "-d|--delete|--delete-config",
        _ALTER_RULES,
        combine=combine.move_topics_to_options,
    ),
    ForeignCommand(
        "topic alter(?:-config)?",
        "config set",
        rules=_ALTER_RULES,
        combine=combine.move_topics_to_options,
        difference="For more partitions, use 'ottla topic add-partitions'.",
    ),
    ForeignCommand(
        "group seek",
        "group reset-offsets",
        defaults={"--all-topics": "--topic", **_EXECUTE_DEFAULT},
    ),
    ForeignCommand(
        "cluster config set",
        "config set",
        defaults={"--all-brokers": ""},
        combine=combine.join_name_and_value,
        difference="Settings have Kafka's names.",
    ),
    ForeignCommand(
        r"cluster config (?:get \S+|list|export)",
        "config describe",
        defaults={"--all-brokers": "", "--all": ""},
    ),
    ForeignCommand("container purge", "down", defaults={"--delete": ""}),
    ForeignCommand("registry schema create", "schema register", rules={"--schema .*": "{0}"}),
    ForeignCommand(
        "registry schema check-compatibility",
        "schema check",
        rules={
            "--schema .*": "{0}",
            "--schema-version latest": "",
            "--schema-version .*": "--version {0}",
        },
    ),
    # kcat
    ForeignCommand(
        "",
        "consume",
        "-G",
        {"-o stored": "", "-o .*": _RESET_OFFSETS_ADVICE, **_KCAT_CONSUME_RULES},
        _READ_COMMITTED_DEFAULT,
    ),
    ForeignCommand("", "consume", "-C", _KCAT_CONSUME_RULES, _KCAT_DEFAULTS),
    ForeignCommand("", "produce", "-P", _KCAT_PRODUCE_RULES, combine=combine.complete_kcat_produce),
    ForeignCommand("", "topic describe", "-L", _KCAT_RULES, combine=combine.status_if_no_topic),
    ForeignCommand(
        "", "topic describe", "-Q -t=.*:-[12]", {**_KCAT_RULES, "-t (.*):[0-9]+:-[12]": "{1}"}
    ),
    ForeignCommand(
        "",
        "consume",
        "-Q",
        {
            **_KCAT_RULES,
            "-t (.*):([0-9]+):([0-9]{13})": "{1} --partition {2} --from {3}",
            "-t .*": Unsupported("the time must be in milliseconds since 1970"),
        },
        {"--to-end": "", "--max-messages 1": "", "--format %o\\n": ""},
    ),
    ForeignCommand("", "consume", "-t -o|-e|-f|-J|-O|-s", _KCAT_CONSUME_RULES, _KCAT_DEFAULTS),
    ForeignCommand(
        "", "produce", "-t -z|-k|-H|-l", _KCAT_PRODUCE_RULES, combine=combine.complete_kcat_produce
    ),
    ForeignCommand(
        "",
        "consume",
        "-t",
        _KCAT_CONSUME_RULES,
        _KCAT_DEFAULTS,
        difference=_CONSUME_OR_PRODUCE_NOTE,
    ),
    # Kafka's scripts, and rpk's ACL commands. A pattern that ends in "|" also matches if the
    # script's name is left out.
    ForeignCommand(
        "(?:avro|protobuf|json-schema)-console-consumer", "consume", defaults={"--decode": ""}
    ),
    ForeignCommand(
        "(?:avro|protobuf|json-schema)-console-producer", "produce", defaults={"--encode": ""}
    ),
    ForeignCommand("console-consumer", "consume"),
    ForeignCommand(
        "console-share-consumer",
        "consume",
        rules={"--group .*": "--share {0}"},
        defaults={"--share console-share-consumer": ""},
    ),
    ForeignCommand("console-producer", "produce"),
    ForeignCommand("acl", "acl list", "--list", {"--list": Field("script")}),
    ForeignCommand("acl(?= -)|", "acl remove", "--remove", _ACL_RULES, combine=rights.remove),
    ForeignCommand("acl delete", "acl remove", rules=_ACL_RULES, combine=rights.remove),
    ForeignCommand(
        "acl create|acl(?= -)|", "acl deny", "--deny-principal", _ACL_RULES, combine=rights.add
    ),
    ForeignCommand(
        "acl create|acl(?= -)|", "acl allow", "--allow-principal", _ACL_RULES, combine=rights.add
    ),
    ForeignCommand(
        "config|",
        "user remove",
        "--delete-config=SCRAM.*",
        _SCRAM_RULES,
        difference="The command removes the passwords of all mechanisms.",
    ),
    ForeignCommand(
        "config|",
        "user add",
        "--add-config=SCRAM.*",
        _SCRAM_RULES,
        difference="The command asks for the password.",
    ),
    ForeignCommand("config|", "quota set", f"--add-config {_QUOTA_OPTIONS}", _CONFIG_RULES),
    ForeignCommand("config|", "quota unset", f"--delete-config {_QUOTA_OPTIONS}", _CONFIG_RULES),
    ForeignCommand("config|", "quota describe", f"--describe {_QUOTA_OPTIONS}", _CONFIG_RULES),
    ForeignCommand(
        "config|",
        "config set",
        "--add-config",
        {"--delete-config .*": Unsupported("run 'ottla config unset' afterwards"), **_CONFIG_RULES},
    ),
    ForeignCommand("config|", "config unset", "--delete-config", _CONFIG_RULES),
    ForeignCommand("config", "config describe", "--describe", _CONFIG_RULES),
    ForeignCommand("", "config describe", "--entity-type", _CONFIG_RULES),
    ForeignCommand(
        "group|",
        "group export-offsets",
        "--reset-offsets --to-current --export",
        {"--to-current|--export|--all-topics|--dry-run": "", **_GROUP_RULES, **_KAFKA_SCRIPT_RULES},
    ),
    ForeignCommand("group|", "group reset-offsets", "--reset-offsets", _KAFKA_SCRIPT_RULES),
    ForeignCommand(
        "group|",
        "group delete-offsets",
        "--delete-offsets",
        _KAFKA_SCRIPT_RULES,
        defaults=_EXECUTE_DEFAULT,
    ),
    ForeignCommand(
        "group|", "group delete", "--delete --group", _KAFKA_SCRIPT_RULES, defaults=_EXECUTE_DEFAULT
    ),
    ForeignCommand("group|", "group describe", "--describe --group", _KAFKA_SCRIPT_RULES),
    ForeignCommand(
        "group|",
        "group list",
        "--describe --all-groups",
        {**_KAFKA_SCRIPT_RULES, "--all-groups": ""},
    ),
    ForeignCommand(
        "group",
        "group list",
        "--list --state|--type",
        {**_KAFKA_SCRIPT_RULES, "--state|--type !": ""},
    ),
    ForeignCommand("group", "group list", "--list", _KAFKA_SCRIPT_RULES, {"--names": "--json"}),
    ForeignCommand("topic|", "topic create", "--create", _KAFKA_SCRIPT_RULES),
    ForeignCommand(
        "topic|",
        "topic delete",
        "--delete",
        _KAFKA_SCRIPT_RULES,
        combine=combine.warn_of_topic_patterns,
    ),
    ForeignCommand(
        "topic|",
        "topic add-partitions",
        "--alter --partitions",
        _KAFKA_SCRIPT_RULES,
        combine=combine.warn_of_topic_patterns,
    ),
    ForeignCommand(
        "topic|",
        "config set",
        "--alter --config",
        _ALTER_RULES,
        combine=combine.move_topics_to_options,
    ),
    ForeignCommand(
        "topic|",
        "topic describe",
        "--describe",
        _KAFKA_SCRIPT_RULES,
        combine=combine.list_if_no_topic,
    ),
    ForeignCommand(
        "topic|", "topic list", "--list", _KAFKA_SCRIPT_RULES, defaults={"--names": "--json"}
    ),
    ForeignCommand(
        "", "consume", "--topic|--include --from-beginning|--max-messages|--group|--offset"
    ),
    ForeignCommand("", "produce", r"--topic --broker-list|--.*property=parse\.key=true"),
    ForeignCommand("", "consume", "--topic", difference=_CONSUME_OR_PRODUCE_NOTE),
    ForeignCommand(
        r"get-offsets|run-class \S*GetOffsetShell",
        "topic describe",
        rules={"--time -[12]|earliest|latest": ""},
    ),
    ForeignCommand("delete-records", "topic delete-records"),
    ForeignCommand(
        "leader-election|preferred-replica-election",
        "leader elect",
        rules={
            "--election-type (?i:preferred)": "",
            "--election-type (?i:unclean)": "--unclean",
            "--all-topic-partitions": "",
        },
    ),
    ForeignCommand(
        "reassign-partitions", "reassign apply", "--execute", {"--reassignment-json-file .*": "{0}"}
    ),
    ForeignCommand(
        "reassign-partitions",
        "reassign status",
        "--verify|--list",
        {"--verify|--list": "", "--reassignment-json-file .*": ""},
    ),
    ForeignCommand("reassign-partitions", "reassign cancel", "--cancel", {"--cancel": ""}),
    ForeignCommand(
        "reassign-partitions",
        "reassign plan",
        rules={
            "--generate": "",
            "--broker-list .*": "--brokers {0}",
            "--topics-to-move-json-file .*": Unsupported("name each topic with --topic"),
        },
    ),
    ForeignCommand("features describe", "upgrade status"),
    ForeignCommand("features upgrade", "upgrade finalize"),
    # Other commands of rpk's groups
    ForeignCommand(
        "cluster(?: [a-z-]+)*",
        "",
        defaults={"--help": ""},
        difference="See 'ottla status', 'ottla broker' and 'ottla config'.",
    ),
    ForeignCommand(
        "registry(?: [a-z-]+)*",
        "schema",
        defaults={"--help": ""},
        difference="The registry's commands are below 'ottla schema'.",
    ),
    ForeignCommand(
        "profile(?: [a-z-]+)*",
        "",
        defaults={"--help": ""},
        difference="Describe a cluster in ~/.config/ottla/clusters.toml, and use --cluster NAME.",
    ),
)
"""The commands of other tools. The first entry that matches a command line is used."""
