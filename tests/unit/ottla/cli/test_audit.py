"""`ottla audit` against a cluster in memory."""

from __future__ import annotations

import json
from typing import Any

import pytest

from ottla.client.administration import features
from ottla.core.errors import ErrorCode
from ottla.core.health.problems import PROBLEMS_SETTING, Problem, ProblemKind, encode_problems
from ottla.core.identifiers import AUDIT_TOPIC
from ottla.protocol.api import ApiKey
from ottla.record.build import build_batch
from ottla.tools.audit import log
from tests.support.client.command_line import CommandLine
from tests.support.client.fake_kafka import FakeKafka

NEW_YEAR_MS = 1_767_225_600_000
MINUTE_MS = 60_000
DEFAULT_SOURCE = 5


class WholeBatchKafka(FakeKafka):
    """Returns a whole batch also for a fetch of one byte, as a broker does (KIP-74)."""

    has_default_topic = False

    def _describe_configs(self, request: Any, node_id: int) -> Any:
        response: Any = super()._describe_configs(request, node_id)
        for setting in response.results[0].configs:
            if setting.name == "audit.log.topic" and self.has_default_topic:
                setting.config_source = DEFAULT_SOURCE
        return response

    def _fetch(self, request: Any, node_id: int) -> Any:
        for topic in request.topics:
            for partition in topic.partitions:
                partition.partition_max_bytes = self.max_batch_bytes
        return super()._fetch(request, node_id)


@pytest.fixture
def ottla(monkeypatch: pytest.MonkeyPatch) -> CommandLine:
    return CommandLine(WholeBatchKafka(), monkeypatch)


def configure(ottla: CommandLine, topic: str) -> None:
    for broker_id in ottla.kafka.brokers:
        ottla.kafka.topic_configs[str(broker_id)] = {"audit.log.topic": topic}


def write(
    ottla: CommandLine, index: int, minute: int, name: str, delay_minutes: int = 0, **fields: Any
) -> None:
    """Append the entry of a deleted group, which happened at this minute of 2026."""
    timestamp_ms = NEW_YEAR_MS + minute * MINUTE_MS
    entry = {"timestamp_ms": timestamp_ms, "principal": "User:root", "api": "DELETE_GROUPS"}
    entry |= {"resource_type": "GROUP", "resource_name": name, "result": "allowed", **fields}
    record = (None, json.dumps(entry).encode(), (), timestamp_ms + delay_minutes * MINUTE_MS)
    ottla.kafka.append(AUDIT_TOPIC, index, build_batch([record]))


def names(ottla: CommandLine, *arguments: str) -> str:
    done = ottla("audit", "--json", *arguments)
    assert done.code == 0, done
    return " ".join(json.loads(line)["resource_name"] for line in done.lines)


@pytest.fixture
def history(ottla: CommandLine) -> CommandLine:
    configure(ottla, AUDIT_TOPIC)
    ottla.kafka.create(AUDIT_TOPIC, 3)
    write(ottla, 0, 10, "first", host="10.0.0.7", client_id="tool")
    write(ottla, 0, 40, "fourth")
    write(ottla, 0, 20, "second", delay_minutes=60)
    write(ottla, 1, 30, "third")
    return ottla


def test_entries_are_printed_by_their_own_time_across_partitions(history: CommandLine) -> None:
    assert names(history) == "first second third fourth"
    done = history("audit")
    assert done.lines[0] == (
        "2026-01-01 00:10:00 UTC  User:root deleted group first. (from 10.0.0.7, client tool)"
    )
    assert done.errors == ""


def test_a_range_includes_an_entry_that_was_written_late(history: CommandLine) -> None:
    arguments = ("--from", "2026-01-01 00:20", "--until", "2026-01-01 00:40")
    assert names(history, *arguments) == "second third"


def test_words_select_entries(history: CommandLine) -> None:
    assert names(history, "deleted group", "THIRD") == "third"
    assert "No entry matches" in history("audit", "fifth").errors


def test_the_sorting_buffer_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log, "SORTING_BYTES_MAX", 10_000)
    lines = iter([log.Line(number, b"x" * 1_000) for number in range(100)])
    assert next(log._sorted_within_buffer(lines)).timestamp_ms == 0
    assert len([*lines]) >= 90


def test_a_log_that_begins_after_the_requested_time_is_reported(history: CommandLine) -> None:
    assert "begins at 2026-01-01 00:10:00 UTC" in history("audit", "--from", "2025-12-31").errors
    assert "begins" not in history("audit", "--from", "2026-01-01 00:10").errors


def test_entries_that_one_partition_has_lost_are_reported(history: CommandLine) -> None:
    history.kafka.topics[AUDIT_TOPIC][0].start_offset = 1
    errors = history("audit", "--from", "2026-01-01 00:35").errors
    assert "before 2026-01-01 00:40:00 UTC have been deleted" in errors


def test_entries_that_wait_in_a_broker_cause_a_warning(history: CommandLine) -> None:
    causes = "compaction fails", "the audit log cannot be written to topic t: the disk is full"
    problems = [Problem(ProblemKind.BACKGROUND_WORK_FAILS, cause, "") for cause in causes]
    history.kafka.topic_configs["1"][PROBLEMS_SETTING] = encode_problems(problems)
    done = history("audit")
    assert len(done.lines) == 4
    assert " ".join(done.errors.split()) == (
        f"warning: the history is incomplete. Broker 1 reports that {causes[1]}"
    )


def test_an_offline_partition_fails_the_command_after_the_other_entries(
    history: CommandLine,
) -> None:
    history.kafka.down.add(1)
    done = history("audit", "--topic", AUDIT_TOPIC)
    assert (done.code, len(done.lines)) == (1, 1)
    assert f"no leader: {AUDIT_TOPIC}-0" in done.errors


def test_a_broker_that_does_not_respond_hides_no_entries(history: CommandLine) -> None:
    history.kafka.topics[AUDIT_TOPIC][2].leader_id = 1
    history.kafka.silent.add(3)
    assert names(history) == "first second third fourth"


@pytest.mark.parametrize("options", [[], ["--json"]])
def test_names_and_client_ids_stay_text(history: CommandLine, options: list[str]) -> None:
    name = "odd\x1b[2J\r\n\t\u202e\u2028\x9b"
    write(history, 2, 50, name, client_id=name)
    text = history("audit", "odd", *options).text
    assert "odd" in text
    assert text.removesuffix("\n").isprintable()


def test_a_record_that_is_no_entry_is_shown_as_such(history: CommandLine) -> None:
    history.kafka.append(AUDIT_TOPIC, 2, build_batch([(None, b"\xff", (), NEW_YEAR_MS)]))
    assert "not an entry" in history("audit").lines[0]
    assert json.loads(history("audit", "--json").lines[0])["raw"] == "\\xff"


def test_the_setting_of_the_brokers_selects_the_topic(history: CommandLine) -> None:
    configure(history, "own")
    history.kafka.topics["own"] = history.kafka.topics.pop(AUDIT_TOPIC)
    assert names(history) == "first second third fourth"


def test_a_log_without_a_topic_yet_is_empty(ottla: CommandLine) -> None:
    configure(ottla, AUDIT_TOPIC)
    done = ottla("audit")
    assert (done.code, done.errors) == (0, "The audit log is empty.\n")


def test_a_log_that_is_off_is_an_error(ottla: CommandLine) -> None:
    done = ottla("audit")
    assert done.code == 1
    assert "the audit log is off" in done.errors


def use_default_topic(ottla: CommandLine) -> None:
    assert isinstance(ottla.kafka, WholeBatchKafka)
    ottla.kafka.has_default_topic = True
    configure(ottla, AUDIT_TOPIC)


def test_the_default_log_is_off_before_an_upgrade_is_finalized(
    ottla: CommandLine, monkeypatch: pytest.MonkeyPatch
) -> None:
    use_default_topic(ottla)
    monkeypatch.setattr(features, "finalized_level", lambda _: 32)
    assert "off below metadata.version 33" in ottla("audit").errors


def test_a_file_replaces_the_default_topic(ottla: CommandLine) -> None:
    use_default_topic(ottla)
    for settings in ottla.kafka.topic_configs.values():
        settings["audit.log.file"] = "audit.log"
    assert "written only to files" in ottla("audit").errors


def test_a_vain_search_in_the_default_log_reports_what_it_omits(history: CommandLine) -> None:
    assert "only changes" not in history("audit", "failed login").errors
    use_default_topic(history)
    assert "only changes" in history("audit", "failed login").errors


def test_a_user_without_the_right_is_refused_clearly(history: CommandLine) -> None:
    history.kafka.errors[ApiKey.LIST_OFFSETS].extend([ErrorCode.TOPIC_AUTHORIZATION_FAILED] * 3)
    done = history("audit")
    assert done.code == 1
    assert "you may not read the audit log" in done.errors


@pytest.mark.parametrize(
    "arguments", [["--from", "soon"], ["--from", "-1h", "--until", "-2h"], ["word"] * 21]
)
def test_wrong_usage_is_refused(history: CommandLine, arguments: list[str]) -> None:
    assert history("audit", *arguments).code == 2


def test_an_entry_that_is_too_late_to_be_sorted_causes_a_warning(
    history: CommandLine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(log, "SORTING_BYTES_MAX", 0)
    assert "out of order" in " ".join(history("audit").errors.split())
