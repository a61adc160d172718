from __future__ import annotations

import pytest

from ottla.client.inspection import activity
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.calls.activity import LeaderActivity
from ottla.protocol.extensions.deleted_topics import UndeletableTopic
from ottla.record.build import build_batch
from tests.support.client.command_line import CommandLine


def test_create(ottla: CommandLine) -> None:
    done = ottla("topic", "create", "orders", "-p", "3", "-r", "2", "-c", "retention.ms=5")
    assert (done.code, done.text) == (
        0,
        "Created topic orders: 3 partitions, replication factor 2.\n",
    )
    assert len(ottla.kafka.topics["orders"]) == 3
    assert ottla.kafka.topic_configs["orders"] == {"retention.ms": "5"}
    assert ottla("topic", "create", "one").text == (
        "Created topic one: 1 partition, replication factor 1.\n"
    )


def test_create_as_json(ottla: CommandLine) -> None:
    done = ottla("topic", "create", "a", "b", "--json")
    assert [(topic["name"], topic["created"]) for topic in done.json] == [("a", True), ("b", True)]
    assert done.json[0]["partitions"] == 1


def test_create_what_exists(ottla: CommandLine) -> None:
    ottla.kafka.create("orders")
    done = ottla("topic", "create", "orders", "new")
    assert done.code == 1
    assert "error: Topic 'orders' already exists." in done.errors
    done = ottla("topic", "create", "orders", "new", "--if-not-exists")
    assert done.code == 0
    assert done.lines[0] == "Topic orders exists already."
    assert ottla("topic", "create", "orders", "--if-not-exists", "--json").json == [
        {"name": "orders", "created": False}
    ]


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (["a b"], "only ASCII letters"),
        (["a", "--config", "nothing"], "expected KEY=VALUE"),
        (["a", "--partitions", "0"], "--partitions"),
        ([], "Missing argument"),
    ],
)
def test_wrong_usage_of_create(ottla: CommandLine, arguments: list[str], words: str) -> None:
    done = ottla("topic", "create", *arguments)
    assert done.code == 2
    assert words in done.errors
    assert ottla.kafka.seen == []


def test_what_the_cluster_refuses(ottla: CommandLine) -> None:
    ottla.kafka.errors[ApiKey.CREATE_TOPICS].append(ErrorCode.INVALID_REPLICATION_FACTOR)
    done = ottla("topic", "create", "a", "-r", "9")
    assert done.code == 1
    assert done.errors == (
        "error: topic 'a' asks for more replicas than there are brokers, or fewer than one "
        "(INVALID_REPLICATION_FACTOR)\n"
    )


def test_list(ottla: CommandLine) -> None:
    assert "There are no topics" in ottla("topic", "list").text
    ottla.kafka.create("orders", 3)
    ottla.kafka.create("[red]", 1)
    ottla.kafka.create("__internal", 1)
    done = ottla("topic", "list")
    assert [line.split() for line in done.lines[2:]] == [
        ["[red]", "1", "3", "in", "sync"],
        ["orders", "3", "3", "in", "sync"],
    ]
    ottla.kafka.down.add(2)
    health = {topic["name"]: topic for topic in ottla("topic", "list", "--json").json}
    assert health["orders"]["leaderless_partitions"] == 1
    assert health["orders"]["under_replicated_partitions"] == 3
    assert "1 of 3 without leader" in ottla("topic", "list").text
    assert "1 of 1 under-replicated" in ottla("topic", "list").text
    assert "__internal" in ottla("topic", "list", "--internal").text


def test_describe(ottla: CommandLine) -> None:
    ottla.kafka.create("orders", 2)
    ottla.kafka.append("orders", 1, build_batch([(None, b"v", (), 0)] * 7))
    ottla.kafka.topic_configs["orders"] = {"retention.ms": "5"}
    done = ottla("topic", "describe", "orders")
    assert done.code == 0
    assert done.lines[:2] == ["Topic orders: in sync", "  retention.ms=5"]
    assert [line.split() for line in done.lines[4:]] == [
        ["0", "1", "1,", "2,", "3", "1,", "2,", "3", "0", "0", "?", "?", "?"],
        ["1", "2", "1,", "2,", "3", "1,", "2,", "3", "0", "7", "?", "?", "?"],
    ]
    assert "Broker 1 reported none" in done.errors
    (described,) = ottla("topic", "describe", "orders", "--json").json
    assert described["configs"] == {"retention.ms": "5"}
    assert described["partitions"][1] == {
        "partition": 1,
        "leader": 2,
        "leader_epoch": 0,
        "replicas": [1, 2, 3],
        "isr": [1, 2, 3],
        "log_start_offset": 0,
        "end_offset": 7,
        "size_bytes": None,
        "records_per_second": None,
        "bytes_per_second": None,
    }


def test_describe_shows_the_size_and_the_rate_that_each_leader_reports(ottla, monkeypatch):
    ottla.kafka.create("orders", 2)
    report = LeaderActivity(("orders",) * 2, (0, 1), (87_000_000, 5), (1500.0, 1.0), (2e6, 1.0))
    monkeypatch.setattr(activity, "ask_brokers", lambda *_: ({1: report}, {2: "it is down"}))
    done = ottla("topic", "describe", "orders")
    assert [line.split()[10:] for line in done.lines[-2:]] == [
        ["87.0", "MB", "1,500.0", "2.0", "MB"],
        ["?", "?", "?"],  # broker 1 does not lead this partition
    ]
    assert "Broker 2 reported none: it is down" in done.errors
    hot, _ = ottla("topic", "describe", "orders", "--json").json[0]["partitions"]
    assert (hot["size_bytes"], hot["records_per_second"]) == (87_000_000, 1500)


def test_describe_without_a_leader(ottla: CommandLine) -> None:
    ottla.kafka.create("orders", 1)
    ottla.kafka.down.add(1)
    assert ottla("topic", "describe", "orders").lines[-1].split() == [
        *("0", "none", "1,", "2,", "3", "2,", "3", "?", "?", "?", "?", "?"),
    ]


def test_describe_what_does_not_exist(ottla: CommandLine) -> None:
    done = ottla("topic", "describe", "no")
    assert done.code == 1
    assert done.errors == (
        "error: topic 'no' does not exist; 'ottla topic list' shows what does "
        "(UNKNOWN_TOPIC_OR_PARTITION)\n"
    )


def test_delete(ottla: CommandLine) -> None:
    ottla.kafka.create("a")
    ottla.kafka.create("b")
    assert ottla("topic", "delete", "a").text == "Deleted topic a.\n"
    done = ottla("topic", "delete", "a")
    assert done.code == 1
    assert "does not exist" in done.errors
    done = ottla("topic", "delete", "a", "b", "--if-exists", "--json")
    assert done.json == [{"name": "a", "deleted": False}, {"name": "b", "deleted": True}]
    assert ottla("topic", "delete", "a", "--if-exists").text == "Topic a does not exist.\n"
    assert ottla.kafka.topics == {}


def test_delete_records(ottla: CommandLine) -> None:
    ottla.kafka.create("orders", 2)
    for index in (0, 1):
        ottla.kafka.append("orders", index, build_batch([(None, b"v", (), 0)] * 7))
    done = ottla("topic", "delete-records", "orders", "--partition", "1", "--before", "3")
    assert (done.code, done.text) == (0, "Partition 1 of orders begins at offset 3.\n")
    done = ottla("topic", "delete-records", "orders", "--before", "end", "--json")
    assert done.json == [
        {"topic": "orders", "partition": 0, "low_watermark": 7},
        {"topic": "orders", "partition": 1, "low_watermark": 7},
    ]
    done = ottla("topic", "delete-records", "orders", "--partition", "0", "--before", "8")
    assert done.code == 1
    assert "partition 0 of topic 'orders': the offset is beyond what is committed" in done.errors


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (["--before", "5"], "choose it with --partition"),
        (["--before", "-1", "--partition", "0"], "expected an offset or 'end'"),
        (["--before", "x", "--partition", "0"], "expected an offset or 'end', not 'x'"),
        ([], "Missing option '--before'"),
    ],
)
def test_wrong_usage_of_delete_records(
    ottla: CommandLine, arguments: list[str], words: str
) -> None:
    done = ottla("topic", "delete-records", "orders", *arguments)
    assert done.code == 2
    assert words in done.errors
    assert ottla.kafka.seen == []


def test_add_partitions(ottla: CommandLine) -> None:
    ottla.kafka.create("orders", 2)

    def grow(*options: str) -> tuple[int, int]:
        done = ottla("topic", "add-partitions", "orders", *options)
        return done.code, len(ottla.kafka.topics["orders"])

    assert grow() == grow("--add", "1", "--total", "3") == (2, 2)
    assert grow("--add", "3", "--dry-run") == (0, 2)
    assert grow("--add", "3") == (0, 5)
    assert grow("--total", "6") == grow("--total", "6", "--json") == (0, 6)
    assert grow("--total", "4") == (1, 6)


@pytest.mark.parametrize("policy", ["compact", "compact,delete"])
def test_a_compacted_topic_grows_only_with_consent(ottla: CommandLine, policy: str) -> None:
    ottla.kafka.create("prices", 2)
    ottla.kafka.topic_configs["prices"] = {"cleanup.policy": policy}
    grow = ("topic", "add-partitions", "prices", "--total")
    for options in ((), ("--dry-run",), ("--execute",)):
        refused = ottla(*grow, "3", *options)
        assert (refused.code, "--allow-repartition" in refused.errors) == (1, True)
    assert (ottla(*grow, "2").code, len(ottla.kafka.topics["prices"])) == (0, 2)
    assert ottla(*grow, "3", "--allow-repartition").code == 0
    assert len(ottla.kafka.topics["prices"]) == 3


def test_a_topic_with_unreadable_settings_grows_only_with_consent(ottla, monkeypatch):
    def refuse(*_):
        raise ProtocolError(ErrorCode.TOPIC_AUTHORIZATION_FAILED)

    monkeypatch.setattr("ottla.client.Admin.describe_configs", refuse)
    ottla.kafka.create("prices", 2)
    grow = ("topic", "add-partitions", "prices", "--add", "1")
    assert "may be compacted" in ottla(*grow).errors
    assert (ottla(*grow, "--allow-repartition").code, len(ottla.kafka.topics["prices"])) == (0, 3)


@pytest.mark.parametrize(
    ("command", "error"),
    [
        ("create new -p 6 -c retention.ms=5", ""),
        ("create taken -p 6", "exists already"),
        ("create taken -c retention.ms=5", "exists already"),
        ("undelete taken", "another topic has the name"),
    ],
)
def test_after_a_lost_response_another_topic_of_the_name_is_no_success(
    ottla, monkeypatch, command, error
):
    deleted = UndeletableTopic("taken", b"d" * 16, 1, 0, 1)
    monkeypatch.setattr("ottla.client.Admin.list_deleted_topics", lambda _: [deleted])
    ottla.kafka.create("taken")
    ottla.kafka.lose_answers[ApiKey.CREATE_TOPICS] = 1
    done = ottla("topic", *command.split())
    assert (done.code, error in done.errors) == (bool(error), True)


@pytest.mark.parametrize(
    ("command", "settings", "error"),
    [
        ("delete t", {"ottla.deletion.protection": "true"}, "is protected"),
        ("delete t", {"cleanup.policy": "compact"}, ""),
        ("delete-records t --before end", {"ottla.deletion.protection": "true"}, "is protected"),
        ("delete-records t --before end", {"cleanup.policy": "compact"}, "without delete"),
        ("delete-records t --before end", {"cleanup.policy": "compact,delete"}, ""),
        ("delete-records t --partition 0 --before 1", {}, "beyond the end"),
    ],
)
def test_a_dry_run_fails_if_the_deletion_would(ottla, command, settings, error):
    ottla.kafka.create("t")
    ottla.kafka.topic_configs["t"] = settings
    done = ottla("topic", *command.split(), "--dry-run")
    assert (done.code, error in done.errors) == (bool(error), True)


@pytest.mark.parametrize(
    ("erased", "text"), [(1, "(1 partition erased)"), (2, "erased: cannot be undeleted")]
)
def test_the_list_of_deleted_topics_says_what_is_erased(ottla, monkeypatch, erased, text):
    deleted = UndeletableTopic("gone", b"d" * 16, 2, 0, 1, erased)
    monkeypatch.setattr("ottla.client.Admin.list_deleted_topics", lambda _: [deleted])
    assert text in ottla("topic", "list", "--deleted").text
