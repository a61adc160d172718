from __future__ import annotations

import re
import shlex
from functools import cache
from typing import Any

import pytest
import typer

from docs.generator.command_line import help_examples
from ottla.cli.habits import equivalence, table
from ottla.cli.habits.response import resolve_arguments
from ottla.cli.habits.rules import AmbiguousOption, Each
from ottla.cli.habits.translation import translate
from ottla.cli.main import build_app
from tests.support.client import equivalents, habits
from tests.support.client.command_line import CommandLine


@cache
def root() -> Any:
    return typer.main.get_command(build_app())


def respond(line: str) -> list[str] | None:
    return resolve_arguments(shlex.split(line), lambda _: root())


def find(path: str) -> Any:
    command = root()
    for word in path.split():
        command = command.get_command(None, word)
    return command


def option_names(path: str) -> set[str]:
    return {name for one in find(path).params for name in one.opts} | {"--help"}


@pytest.mark.parametrize("case", habits.ALL, ids=lambda case: case.typed)
def test_a_command_of_another_tool_runs_or_names_its_translation(case, capsys) -> None:
    arguments = respond(case.typed)
    errors = capsys.readouterr().err
    assert errors.splitlines()[-1].endswith(f" ottla {case.command}")
    assert arguments == (shlex.split(case.command) if case.response == "runs" else None)
    assert ("The closest command" in errors) == (case.response == "closest")


def test_exactly_the_tested_options_count_as_equivalent(capsys) -> None:
    tested: dict[tuple[str, str], set[str]] = {}
    for case in equivalents.ALL:
        words = equivalents.words(case, "a:1")
        line = translate(words, lambda _: root())
        assert line is not None
        key = (line.tool, " ".join(line.command))
        tested.setdefault(key, set()).update(equivalence.used_options(line))
        respond(shlex.join(words))
        assert "closest" not in capsys.readouterr().err, case
    assert tested == {
        key: set(options.split()) for key, options in equivalence.TESTED_OPTIONS.items()
    }


@pytest.mark.parametrize(
    ("line", "difference"),
    [
        ("rpk topic create t", "No test compares this with the other tool"),
        ("kafka-topics.sh delete --topic t", "No test compares this with the other tool"),
        ("kafka-configs.sh --alter --topic t --add-config cleanup.policy+=compact", "no += or -="),
        ("rpk topic list", "Running the closest command"),
        ("kafka-share-groups.sh --delete --group g", "a group of any type"),
        ("kafka-topics.sh --delete --topic a --topic b", "this use of --topic"),
        ("kafka-topics.sh --delete --topic a b", "this use of ARGUMENT"),
        ("kafka-topics.sh --delete --topic shop.orders", "as a pattern"),
        (
            "kafka-configs.sh --alter --entity-type brokers --entity-name 1 --add-config a=1",
            "-type",
        ),
        ("kafka-acls.sh --remove --allow-principal User:a --topic t", "without asking"),
        ("kafka-acls.sh --remove --force --operation Read --topic t", "removes every operation"),
        ("kafka-acls.sh --add --allow-principal a --topic t", "without a type"),
        ("kafka-acls.sh --add --allow-principal User:a --operation Read,Write --topic t", "one op"),
        ("kafka-acls.sh --add --allow-principal User:a --consumer --topic t", "Fill in GROUP"),
        ("kafka-acls.sh --list --topic t", "wildcards and prefixes"),
        ("rpk acl delete --allow-principal a --topic t --no-confirm", "also removes prefixes"),
    ],
)
def test_the_closest_command_comes_with_its_difference(line: str, difference: str, capsys) -> None:
    respond(line)
    errors = capsys.readouterr().err
    assert "closest command" in errors
    assert difference in errors


@pytest.mark.parametrize(
    ("line", "commands"),
    [
        (
            "rpk acl create --allow-principal a,b --deny-principal c --operation read --topic t,u",
            [
                "deny User:c read topic:t topic:u",
                "allow User:a read topic:t topic:u",
                "allow User:b read topic:t topic:u",
            ],
        ),
        (
            "rpk acl delete --deny-principal a --allow-principal '\"User:CN=b,O=c\"'",
            ["remove User:CN=b,O=c any --allow", "remove User:a any --deny"],
        ),
    ],
)
def test_each_principal_gets_a_command_and_bans_last_longest(line, commands, capsys) -> None:
    assert respond(line) is None
    printed = capsys.readouterr().err.partition("The closest commands are:\n")[2]
    assert printed.splitlines() == [f"  ottla acl {command}" for command in commands]


def test_each_example_of_the_help_stays_as_typed(capsys) -> None:
    reference = "\n".join(help_examples())
    examples = [one.split("  ")[0] for one in re.findall(r"(?m)^ottla (.*)", reference)]
    assert len(examples) > 150
    for example in examples:
        assert respond(example) == shlex.split(example)
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize(
    "line",
    [
        "up -d folder -n 1 -p 7092",
        "up --data=--secure",
        "down -d --secure",
        "consume -f json",
        "consume t --last 5 -fp0 -o 7",
        "consume t --contains --json",
        "consume -- -t",
        "consume t -p 1 -p 1 -e -e --where a --where b",
        "produce t -f 100%.txt -H a:b=c -k ::",
        r"produce t -k '\t'",
        "produce t --key-separator alice",
        "produce t --key --json",
        "log dump -n 5 file",
        "scrub --topic t",
        "topic nonsense",
        "",
    ],
)
def test_a_released_line_keeps_its_meaning(line: str, capsys) -> None:
    assert respond(line) == shlex.split(line)
    assert capsys.readouterr().err == ""


def test_the_table_names_only_commands_and_options_that_exist() -> None:
    tables = [
        *table.RULES_BY_COMMAND.items(),
        *((one.command, one.rules) for one in table.FOREIGN_COMMANDS),
    ]
    tables += [(one.command, {key: key for key in one.defaults}) for one in table.FOREIGN_COMMANDS]
    for path, rules in tables:
        for result in rules.values():
            template = result.template if isinstance(result, Each) else result
            if isinstance(template, str):
                assert set(re.findall(r"--[a-z-]+", template)) <= option_names(path), path


def test_no_rule_replaces_an_option_of_its_command() -> None:
    for path, rules in table.RULES_BY_COMMAND.items():
        for key, result in rules.items():
            names, _, pattern = key.partition(" ")
            if pattern in ("", ".*") and not isinstance(result, AmbiguousOption):
                assert option_names(path).isdisjoint(names.split("|")), (path, key)


@pytest.mark.parametrize(
    "line",
    [
        "up --data --secure",
        "up --archive --detach",
        "up --data --port=7092",
        "down -d --delete",
        "certs create --out --dry-run",
        "topic undelete t --as --dry-run",
    ],
)
def test_an_option_is_not_taken_for_the_value_of_another(line: str, capsys) -> None:
    assert respond(line) is None
    assert "needs a value, but the option --" in capsys.readouterr().err


@pytest.mark.parametrize(
    "line",
    [
        "kcat -L -X sasl.password=hunter2",
        "topic list -X pass=hunter2",
        "user create alice -p hunter2=x",
        "rpk topic list --token hunter2",
        "configs --alter --add-config SCRAM-SHA-256=[password=hunter2] --user alice",
    ],
)
def test_a_hint_repeats_no_password(line: str, capsys) -> None:
    assert respond(line) is None
    assert "hunter2" not in capsys.readouterr().err


def test_a_file_of_client_settings_names_the_connection_options(ottla: CommandLine) -> None:
    done = ottla("topic", "list", "--command-config", "admin.properties")
    assert done.code == 2
    assert "--password-file" in done.errors
    assert "--cluster NAME" in done.errors


def test_version_and_help_are_commands_too(ottla: CommandLine) -> None:
    assert ottla("version").text == ottla("-V").text == ottla("--version").text
    assert ottla("help").text == ottla("--help").text
    assert ottla("help", "topic", "list").text == ottla("topic", "list", "-h").text


def test_a_hint_changes_nothing(ottla: CommandLine) -> None:
    done = ottla("kafka-topics.sh", "--create", "--topic", "t")
    assert ottla("topic", "list", "--names").text == ""
    assert ottla(*habits.hinted(done)).code == 0
    assert ottla("topic", "list", "--names").text == "t\n"


@pytest.mark.parametrize("option", [["-k", "alice"], ["-kalice"], ["-K", "123"]])
def test_a_separator_that_looks_like_a_key_warns(ottla: CommandLine, option: list[str]) -> None:
    ottla.kafka.create("t", 1)
    done = ottla("produce", "t", *option, stdin=b'{"user": "alice", "id": 123}\n')
    assert done.code == 0
    assert "use --key instead" in done.errors
    assert ottla("consume", "t", "-e", "--format", "%k").text.startswith('{"user": "')


@pytest.mark.parametrize("separator", ["::", "±", "\\t"])
def test_a_separator_of_several_bytes_works_in_both_directions(ottla, separator: str) -> None:
    ottla.kafka.create("t", 1)
    line = f"a{separator}{{1:2}}\n".replace("\\t", "\t").encode()
    assert "warning" not in ottla("produce", "t", f"-K{separator}", stdin=line).errors
    assert ottla("consume", "t", "-e").output == b"{1:2}\n"
    assert ottla("consume", "t", "-e", f"-K{separator}").output == line


def test_a_limit_of_zero_warns_users_of_rpk(ottla: CommandLine) -> None:
    ottla.kafka.create("t", 1)
    assert "prints no record" in ottla("consume", "t", "-n", "0").errors


@pytest.mark.parametrize(
    ("line", "option", "ignored", "last"),
    [
        ("config set retention.ms=-1 --topic keys -t tx", "--topic", "keys", "tx"),
        ("consume keys -e -p 5 -p0 --partition=5 -p 0", "--partition", "5", "0"),
        ("--cluster a --tls --cluster=b topic list", "--cluster", "a", "b"),
        (
            "consume t --registry http://u:secret@a --registry b",
            "--registry",
            "http://[hidden]@a",
            "b",
        ),
    ],
)
def test_a_repeated_option_runs_as_typed_and_names_the_ignored_value(
    line: str, option: str, ignored: str, last: str, capsys
) -> None:
    assert respond(line) == shlex.split(line)
    assert capsys.readouterr().err == (
        f"warning: {option} '{ignored}' is ignored: the option takes one value, and the last is "
        f"'{last}'.\n"
    )
