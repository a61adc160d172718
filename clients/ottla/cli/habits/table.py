"""What the commands and options of kcat, rpk, Docker and Kafka's scripts are called in Ottla.

`rules` explains the notation. To support another command, add a row here and a line to
tests/support/client/habits.py. A row is only the closest command until `equivalence` lists it.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from ottla.cli.habits import combinations as combine
from ottla.cli.habits import rights
from ottla.cli.habits.rules import Doubt, Each, Field, Habit, Lacking, Line, Rules

TOOLS: Final = r"(?:\S*/)?(?:kcat|kafkacat|rpk|docker[ -]compose|docker|compose)"
"""The names of other tools. They are dropped from the start of a line."""
BEFORE_COMMAND: Final = "-b|-X|-F|--bootstrap-server|--brokers|--command-config|--profile"
"""Options with a value that may precede the command."""
BEFORE_SUBCOMMAND: Final = "--bootstrap-server|--command-config"

SYNONYMS: Final = {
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
"""Other names for the first words, applied in this order."""

_LOGIN = Lacking(
    "use --user, --password-file, --sasl-mechanism and --tls-ca, or store these in "
    "~/.config/ottla/clusters.toml and use --cluster NAME"
)
_PROPERTY = "-X|--property|--consumer-property|--producer-property|--command-property"
"""The options with which other tools set a client property."""
_FORMATTER = "--property|--formatter-property|--reader-property"
"""The options with which Kafka's console tools set a property of a formatter or reader."""

COMMON: Final[Rules] = {
    "--bootstrap-server|--bootstrap-servers|--broker-list|--brokers .*": "--bootstrap {0}",
    r"-X (?:brokers|bootstrap\.servers|metadata\.broker\.list)=(.*)": "--bootstrap {1}",
    r"-X tls\.enabled=true": "--tls",
    r"-X (?:tls\.ca|ssl\.ca\.location)=(.*)": "--tls-ca {1}",
    rf"{_PROPERTY} (?:user|pass|(?:sasl|ssl|tls|security)\..*?)=.*": _LOGIN,
    f"{_PROPERTY} .*": Lacking("the command takes no client settings; --help lists its options"),
    "-F|--command-config|--consumer.config|--producer.config|--password .*": _LOGIN,
    "--zookeeper .*": Lacking("name a broker with --bootstrap"),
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
"""Rules for every command that lacks the typed option and has the translated option."""

_TOPIC: Rules = {"-t|--topic .*": "{0}"}
_GROUP: Rules = {"-g|--group .*": "{0}"}
_NO_PATTERN: Rules = {
    "-r|--regex": Lacking("name each topic; 'ottla topic list --names' prints the names")
}
_OFFSET = "-o|--offset"
_TIME = r"[0-9]{13}|[0-9]{10}|-[0-9a-z]+|[0-9]{4}-[0-9-]{5}(?:T[0-9:.]+Z)?"
_NOT_KEY = Doubt(
    "{name} is --key-separator, so each line is cut in two at '{0}'. To send records with this "
    "key, use --key instead",
    "Cut each line at '{0}'",
)
_UNHEALTHY = Lacking("'ottla doctor' names the partitions that have a problem")
_ENTITY: Rules = {
    "--entity-type .*": Field("type"),
    "--entity-name .*": Field("name"),
    "--entity-default": Field("default"),
}
_ENTRIES: Rules = {
    "--allow-principal .*": Field("allow"),
    "--deny-principal .*": Field("deny"),
    "--topic .*": Field("topic"),
    "--group .*": Field("group"),
    "--transactional-id .*": Field("transactional-id"),
    "--cluster !": Field("cluster"),
    "--resource-pattern-type (?i:literal)": Field("literal"),
}
_CONFIGS = ("config set", "config unset", "config describe")
_QUOTAS = ("quota set", "quota unset", "quota describe")

OPTIONS: Final[dict[str, Rules]] = {
    "consume": {
        **_TOPIC,
        "-C|-q|-u|--new-consumer": "",
        "-G .*": "--group {0}",
        "-n 0": Doubt("-n 0 prints no record; to read without a limit, leave it out"),
        "-c|--num .*": "--max-messages {0}",
        "-f .*%.*": "--format {0}",
        "-K .*": Field("-K"),
        "-D .*": Field("line"),
        "-O": Field("-O"),
        "-Z": Lacking("--json shows which keys and values are null"),
        "-s (?:(?:key|value)=)?avro": "--decode",
        "-r https?://.*": "--registry {0}",
        "-r|--regex": Field("regex"),
        "--include|--whitelist .*": "--pattern {0}",
        f"{_OFFSET} beginning|start|oldest|earliest": "--from-beginning",
        f"{_OFFSET} end|newest|latest": "--from end",
        f"{_OFFSET} stored": Lacking("--group GROUP continues at the group's offsets"),
        f"{_OFFSET} -[1-9][0-9]*": "--from {0}",
        f"{_OFFSET} :end": "--to-end",
        f"{_OFFSET} ([0-9]+):end": "--from {1} --to-end",
        f"{_OFFSET} ([0-9]+):([0-9]+)": "--from {1} --until {2}",
        f"{_OFFSET} :([0-9]+)": "--until {1}",
        f"{_OFFSET} s@([0-9]{{13}})": "--from {1}",
        f"{_OFFSET} e@([0-9]{{13}})": "--until {1}",
        f"{_OFFSET} @([0-9]{{10}})": "--from @{1}",
        f"{_OFFSET} @(?![0-9]{{10}}:)({_TIME}):?": "--from {1}",
        f"{_OFFSET} @(?![0-9]{{10}}:)({_TIME}):end": "--from {1} --to-end",
        f"{_OFFSET} @(-[0-9a-z]+):(-[0-9a-z]+)": "--from {1} --until {2}",
        f"{_OFFSET} @([0-9]{{13}}):([0-9]{{13}})": "--from {1} --until {2}",
        f"{_OFFSET} [se]?@.*": Lacking("use --from and --until with a time"),
        "-p|--partitions [0-9]+,.*": Lacking("read one partition with --partition, or all"),
        "--partitions .*": "--partition {0}",
        "--timeout-ms .*": "--timeout {0}ms",
        "--read-committed": "--isolation read_committed",
        "--isolation-level .*": "--isolation {0}",
        rf"{_PROPERTY} isolation\.level=(.*)": "--isolation {1}",
        rf"{_PROPERTY} group\.id=(.*)": "--group {1}",
        rf"{_PROPERTY} auto\.offset\.reset=(?:earliest|beginning|smallest)": "--from-beginning",
        **{
            rf"{_FORMATTER} print\.{name}=(true|false)": Field(f"print.{name}")
            for name in ("key", "value", "timestamp", "partition", "offset", "headers")
        },
        rf"{_FORMATTER} key\.separator=(.*)": Field("key"),
        rf"{_FORMATTER} line\.separator=(.*)": Field("line"),
        rf"{_FORMATTER} schema\.registry\.url=(.*)": "--registry {1}",
        rf"{_FORMATTER} (?:key|value)\.deserializer=.*StringDeserializer": "",
        r"--formatter .*\.DefaultMessageFormatter": "",
        "--formatter|--key-deserializer|--value-deserializer|-s .*": Lacking(
            "--decode prints records as text, and --format chooses their fields"
        ),
        "--use-schema-registry": "--decode",
    },
    "produce": {
        "-t|--topic .*": Field("topic"),
        "-P|-q|--sync": "",
        r"-k|-K (?=.*[^\W_])(?!(?:\\t|\W)+$).*": _NOT_KEY,
        r"-H|--header ([^=:\s]+): ?([^=]*)": "--header {1}={2}",
        r"-f|--format %k([^%{]+)%v\\n": "--key-separator {1}",
        r"-f|--format %v\\n": "",
        r"-f .*%[kv].*\\n": Lacking("use --key-separator, or --records for lines of JSON"),
        "-l .*": "--file {0}",
        "-p|--partition -1": "",
        "-Z": Lacking("with --key-separator, --tombstone sends each empty value as null"),
        "-D .*": Lacking("a record is one line, or with --whole the whole input"),
        "-c .*": Lacking("limit the input, as in 'head -n 10 FILE | ottla produce TOPIC'"),
        "--acks|--request-required-acks -1": "--acks all",
        "--request-required-acks .*": "--acks {0}",
        "--compression-codec !": "--compression gzip",
        "--compression-codec .*": "--compression {0}",
        "--schema-id topic": "--encode",
        r"-X (?:topic\.)?partitioner=(murmur2_random|consistent_random)": "--partitioner {1}",
        r"-X (?:topic\.)?partitioner=.*": Lacking(
            "--partitioner has the defaults of Java and kcat"
        ),
        f"{_PROPERTY} acks=-1": "--acks all",
        f"{_PROPERTY} acks=(.*)": "--acks {1}",
        rf"{_PROPERTY} compression\.(?:type|codec)=(.*)": "--compression {1}",
        rf"{_PROPERTY} transactional\.id=(.*)": "--transactional-id {1}",
        rf"{_FORMATTER} parse\.key=(.*)": Field("parse.key"),
        rf"{_FORMATTER} key\.separator=(.*)": Field("key"),
    },
    "topic create": {
        **_TOPIC,
        "--replicas .*": "--replication-factor {0}",
        "--topic-config .*": "--config {0}",
        "--compact": "--config cleanup.policy=compact",
        "-d": "--dry-run",
        "--replica-assignment .*": Lacking("create the topic, then use 'ottla reassign apply'"),
    },
    "topic list": {
        **_NO_PATTERN,
        "-i": "--internal",
        "--exclude-internal": "",
        "-d|--detailed": Lacking("'ottla topic describe TOPIC' shows the partitions"),
    },
    "topic describe": {
        **_TOPIC,
        **_NO_PATTERN,
        "-a|-c|-p|-s|--print-all|--print-configs|--print-partitions|--print-summary": "",
        "--under-replicated-partitions|--unavailable-partitions": _UNHEALTHY,
        "--under-min-isr-partitions|--at-min-isr-partitions": _UNHEALTHY,
    },
    "topic delete": {**_TOPIC, **_NO_PATTERN},
    "topic undelete": _TOPIC,
    "topic add-partitions": {
        **_TOPIC,
        "-n|--num .*": "--add {0}",
        "--partitions .*": "--total {0}",
    },
    "topic delete-records": {
        **_TOPIC,
        f"{_OFFSET} .*": "--before {0}",
        "-p|--partitions .*": Each("--partition {0}"),
        "--offset-json-file .*": Lacking("use --partition and --before for each topic"),
    },
    **{name: {**_ENTITY, "--broker-defaults": "--all-brokers"} for name in _CONFIGS},
    **dict.fromkeys(_QUOTAS, _ENTITY),
    "group list": {"-s|--states .*": "--state {0}"},
    "group describe": {
        **_GROUP,
        "--all-groups": Lacking("'ottla group list' shows all groups with their lag"),
        "--members|--offsets|--state|--verbose|-s|-c|--print-summary|--print-commits": "",
    },
    "group delete": _GROUP,
    "group delete-offsets": {"-t|--topic .*": Field("topic"), "-g|--group .*": Field("group")},
    "group reset-offsets": {
        **_GROUP,
        "--to start": "--to-earliest",
        "--to end": "--to-latest",
        "--to .*": "--to-datetime {0}",
        "--topics .*": Each("--topic {0}"),
        "--allow-new-topics": "",
        "--by-duration PT([0-9]+)H(?:0M)?(?:0S)?": "--to-datetime -{1}h",
        "--by-duration PT(?:0H)?([0-9]+)M(?:0S)?": "--to-datetime -{1}m",
        "--by-duration .*": Lacking("use --to-datetime, as in --to-datetime -2h"),
    },
    "broker list": {"--describe": ""},
    "txn describe": {"--transactional-id .*": "{0}"},
    "quorum describe": {"--status|--replication": ""},
    "schema show": {"--schema-version latest": "", "--schema-version .*": "--version {0}"},
    "schema delete": {"--schema-version .*": "--version {0}"},
    "user add": {
        "-p|--password|--new-password .*": Lacking(
            "the command asks for the password, or reads --new-password-file"
        )
    },
    "log dump": {"--files .*": Each("{0}"), "--print-data-log|--deep-iteration": "--records"},
    "acl list": _ENTRIES,
    "dlt show": _TOPIC,
    "dlt retry": _TOPIC,
    "up": {
        "-d !": "--detach",
        "-d kafka|broker|redpanda": Doubt(
            "-d is --data, so the cluster's folder is '{0}'. To leave it running, use --detach"
        ),
        "--wait": "--detach",
        "-p ([0-9]+):[0-9]+": "--port {1}",
        "--nodes .*": "--brokers {0}",
        "-e|--env|--override .*": Lacking("use --set with Kafka's name of the setting"),
    },
    "down": {"-v|--volumes": "--delete", "--remove-orphans": ""},
    "logs": {"--tail [0-9]+": "--lines {0}", "-t|--timestamps": ""},
    "status": {"-a|--all": ""},
}
"""Rules for each of Ottla's commands, however it was reached. A rule for an option that the command
has must match only values that the command refuses, or be marked as `Doubt`.
"""

FOREIGN_ARGUMENTS: Final = {"consume": r"\^"}
"""For each command, a pattern for the start of arguments that only another tool accepts."""
COMBINATIONS: Final[dict[str, Callable[[Line], None]]] = {
    "consume": combine.consume,
    "produce": combine.produce,
    "group delete-offsets": combine.group_first,
    "acl list": rights.show,
    **dict.fromkeys(_CONFIGS + _QUOTAS, combine.entities),
}

_FROM_BEGINNING = {"--from-beginning": "--from --to-end --until --last"}
_COMMITTED = {"--isolation read_committed": ""}
_KCAT_DEFAULTS = {**_FROM_BEGINNING, **_COMMITTED}
_KCAT: Rules = {
    "-v|-E|-L|-Q": "",
    "-m .*": "",
    "-d .*": Lacking("set OTTLA_DEBUG=1"),
}
_KCAT_CONSUME: Rules = {**_KCAT, "-f .*": "--format {0}", "-o [0-9]+": "--from {0}"}
_KCAT_PRODUCE: Rules = {
    **_KCAT,
    "-k .*": "--key {0}",
    "-l": Field("lines"),
    "-H [^=]*": Lacking("for a null header, use --records"),
}
_RPK_CONSUME: Rules = {
    "-n|--num 0": "",
    "-f|--format json": "--json",
    "-f|--format .*%T.*": Lacking("in Ottla's --format, %T is the timestamp, as in kcat"),
    "-f .*": "--format {0}",
    f"{_OFFSET} [+]?[0-9]+": "--from {0}",
    "-b|--balancer range|roundrobin|(?:cooperative-)?sticky": Lacking("Ottla chooses the assignor"),
    "--pretty-print": "",
}
_SCRIPT: Rules = {
    "--list|--create|--describe|--delete|--alter|--reset-offsets|--delete-offsets": "",
}
"""In Kafka's scripts, these options choose the command."""
_ALTER: Rules = {
    "--alter": "",
    "-t|--topic .*": Field("topic"),
    "-s|--set|-c|--config .*": Field("set"),
    "-d|--delete|--delete-config .*": Field("delete"),
    "--append .*": Field("append"),
    "--subtract .*": Field("subtract"),
}
_SETTINGS: Rules = {
    **_SCRIPT,
    "--add-config|--delete-config .*": Each("{0}"),
}
_SCRAM: Rules = {
    **_SCRIPT,
    "--entity-type|--add-config|--delete-config .*": "",
    "--entity-name|--user .*": "{0}",
}
_QUOTA = "--entity-type=(users|clients|ips)|--user|--client|--ip"
_RIGHTS: Rules = {
    **_ENTRIES,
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
_RESET = Lacking("a group continues at its offsets; 'ottla group reset-offsets' changes them")
_DIRECTION = "Ottla does not guess the direction; to send records, use 'ottla produce'."
_EXECUTE = {"--execute": "--dry-run"}


HABITS: Final = (
    Habit("version", "", defaults={"--version": ""}),
    Habit("", "", "-V", {"-V": "--version"}),
    Habit("help", "", defaults={"--help": ""}),
    # Docker
    Habit("up", "up", rules={"-d": "--detach"}),
    # rpk
    Habit("group delete", "group delete", defaults=_EXECUTE),
    Habit("group offset-delete", "group delete-offsets", defaults=_EXECUTE),
    Habit(
        "topic consume",
        "consume",
        rules=_RPK_CONSUME,
        defaults={**_FROM_BEGINNING, "--json": "--format --key"},
    ),
    Habit(
        "topic produce",
        "produce",
        rules={"-k .*": "--key {0}"},
        defaults={"--compression snappy": ""},
    ),
    Habit(
        "topic alter",
        "topic add-partitions",
        "-p|--partitions",
        {"-p .*": "--total {0}"},
    ),
    Habit(
        "topic alter(?:-config)?",
        "config set",
        "-s|--set|-c|--config|--append|--subtract",
        _ALTER,
        combine=combine.topic_as_option,
    ),
    Habit(
        "topic alter(?:-config)?",
        "config unset",
        "-d|--delete|--delete-config",
        _ALTER,
        combine=combine.topic_as_option,
    ),
    Habit(
        "topic alter(?:-config)?",
        "config set",
        rules=_ALTER,
        combine=combine.topic_as_option,
        difference="For more partitions, use 'ottla topic add-partitions'.",
    ),
    Habit("group seek", "group reset-offsets", defaults={"--all-topics": "--topic", **_EXECUTE}),
    Habit(
        "cluster config set",
        "config set",
        defaults={"--all-brokers": ""},
        combine=combine.name_and_value,
        difference="Settings have Kafka's names.",
    ),
    Habit(
        r"cluster config (?:get \S+|list|export)",
        "config describe",
        defaults={"--all-brokers": "", "--all": ""},
    ),
    Habit("container purge", "down", defaults={"--delete": ""}),
    Habit("registry schema create", "schema register", rules={"--schema .*": "{0}"}),
    Habit(
        "registry schema check-compatibility",
        "schema check",
        rules={
            "--schema .*": "{0}",
            "--schema-version latest": "",
            "--schema-version .*": "--version {0}",
        },
    ),
    # kcat
    Habit("", "consume", "-G", {"-o stored": "", "-o .*": _RESET, **_KCAT_CONSUME}, _COMMITTED),
    Habit("", "consume", "-C", _KCAT_CONSUME, _KCAT_DEFAULTS),
    Habit("", "produce", "-P", _KCAT_PRODUCE, combine=combine.kcat_produce),
    Habit("", "topic describe", "-L", _KCAT, combine=combine.kcat_metadata),
    Habit("", "topic describe", "-Q -t=.*:-[12]", {**_KCAT, "-t (.*):[0-9]+:-[12]": "{1}"}),
    Habit(
        "",
        "consume",
        "-Q",
        {
            **_KCAT,
            "-t (.*):([0-9]+):([0-9]{13})": "{1} --partition {2} --from {3}",
            "-t .*": Lacking("the time must be in milliseconds since 1970"),
        },
        {"--to-end": "", "--max-messages 1": "", "--format %o\\n": ""},
    ),
    Habit("", "consume", "-t -o|-e|-f|-J|-O|-s", _KCAT_CONSUME, _KCAT_DEFAULTS),
    Habit("", "produce", "-t -z|-k|-H|-l", _KCAT_PRODUCE, combine=combine.kcat_produce),
    Habit("", "consume", "-t", _KCAT_CONSUME, _KCAT_DEFAULTS, difference=_DIRECTION),
    # Kafka's scripts, and rpk's commands for rights. With "|", the script's name may be left out.
    Habit("(?:avro|protobuf|json-schema)-console-consumer", "consume", defaults={"--decode": ""}),
    Habit("(?:avro|protobuf|json-schema)-console-producer", "produce", defaults={"--encode": ""}),
    Habit("console-consumer", "consume"),
    Habit(
        "console-share-consumer",
        "consume",
        rules={"--group .*": "--share {0}"},
        defaults={"--share console-share-consumer": ""},
    ),
    Habit("console-producer", "produce"),
    Habit("acl", "acl list", "--list", {"--list": Field("script")}),
    Habit("acl(?= -)|", "acl remove", "--remove", _RIGHTS, combine=rights.remove),
    Habit("acl delete", "acl remove", rules=_RIGHTS, combine=rights.remove),
    Habit("acl create|acl(?= -)|", "acl deny", "--deny-principal", _RIGHTS, combine=rights.add),
    Habit("acl create|acl(?= -)|", "acl allow", "--allow-principal", _RIGHTS, combine=rights.add),
    Habit(
        "config|",
        "user remove",
        "--delete-config=SCRAM.*",
        _SCRAM,
        difference="The command removes the passwords of all mechanisms.",
    ),
    Habit(
        "config|",
        "user add",
        "--add-config=SCRAM.*",
        _SCRAM,
        difference="The command asks for the password.",
    ),
    Habit("config|", "quota set", f"--add-config {_QUOTA}", _SETTINGS),
    Habit("config|", "quota unset", f"--delete-config {_QUOTA}", _SETTINGS),
    Habit("config|", "quota describe", f"--describe {_QUOTA}", _SETTINGS),
    Habit(
        "config|",
        "config set",
        "--add-config",
        {"--delete-config .*": Lacking("run 'ottla config unset' afterwards"), **_SETTINGS},
    ),
    Habit("config|", "config unset", "--delete-config", _SETTINGS),
    Habit("config", "config describe", "--describe", _SETTINGS),
    Habit("", "config describe", "--entity-type", _SETTINGS),
    Habit("group|", "group reset-offsets", "--reset-offsets", _SCRIPT),
    Habit("group|", "group delete-offsets", "--delete-offsets", _SCRIPT, defaults=_EXECUTE),
    Habit("group|", "group delete", "--delete --group", _SCRIPT, defaults=_EXECUTE),
    Habit("group|", "group describe", "--describe --group", _SCRIPT),
    Habit("group|", "group list", "--describe --all-groups", {**_SCRIPT, "--all-groups": ""}),
    Habit("group", "group list", "--list --state|--type", {**_SCRIPT, "--state|--type !": ""}),
    Habit("group", "group list", "--list", _SCRIPT, {"--names": "--json"}),
    Habit("topic|", "topic create", "--create", _SCRIPT),
    Habit("topic|", "topic delete", "--delete", _SCRIPT, combine=combine.literal_topics),
    Habit(
        "topic|",
        "topic add-partitions",
        "--alter --partitions",
        _SCRIPT,
        combine=combine.literal_topics,
    ),
    Habit("topic|", "config set", "--alter --config", _ALTER, combine=combine.topic_as_option),
    Habit("topic|", "topic describe", "--describe", _SCRIPT, combine=combine.topic_or_all),
    Habit("topic|", "topic list", "--list", _SCRIPT, defaults={"--names": "--json"}),
    Habit("", "consume", "--topic|--include --from-beginning|--max-messages|--group|--offset"),
    Habit("", "produce", r"--topic --broker-list|--.*property=parse\.key=true"),
    Habit("", "consume", "--topic", difference=_DIRECTION),
    Habit(
        r"get-offsets|run-class \S*GetOffsetShell",
        "topic describe",
        rules={"--time -[12]|earliest|latest": ""},
    ),
    Habit("delete-records", "topic delete-records"),
    Habit(
        "leader-election|preferred-replica-election",
        "leader elect",
        rules={
            "--election-type (?i:preferred)": "",
            "--election-type (?i:unclean)": "--unclean",
            "--all-topic-partitions": "",
        },
    ),
    Habit(
        "reassign-partitions", "reassign apply", "--execute", {"--reassignment-json-file .*": "{0}"}
    ),
    Habit(
        "reassign-partitions",
        "reassign status",
        "--verify|--list",
        {"--verify|--list": "", "--reassignment-json-file .*": ""},
    ),
    Habit("reassign-partitions", "reassign cancel", "--cancel", {"--cancel": ""}),
    Habit(
        "reassign-partitions",
        "reassign plan",
        rules={
            "--generate": "",
            "--broker-list .*": "--brokers {0}",
            "--topics-to-move-json-file .*": Lacking("name each topic with --topic"),
        },
    ),
    Habit("features describe", "upgrade status"),
    Habit("features upgrade", "upgrade finalize"),
    # Other commands of rpk's groups
    Habit(
        "cluster(?: [a-z-]+)*",
        "",
        defaults={"--help": ""},
        difference="See 'ottla status', 'ottla broker' and 'ottla config'.",
    ),
    Habit(
        "registry(?: [a-z-]+)*",
        "schema",
        defaults={"--help": ""},
        difference="The registry's commands are below 'ottla schema'.",
    ),
    Habit(
        "profile(?: [a-z-]+)*",
        "",
        defaults={"--help": ""},
        difference="Describe a cluster in ~/.config/ottla/clusters.toml, and use --cluster NAME.",
    ),
)
"""The commands of other tools. The first one that fits a line applies."""
