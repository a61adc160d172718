"""`ottla backup` and `ottla restore`, with the broker's own handler behind the client."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from broker.api.handlers.calls.old_form import embedded_call, serve_call_via_alter_configs
from broker.api.security.authorizer import AllowAll
from broker.api.security.session import Session
from controller.metadata.rules import METADATA_VERSION_FEATURE
from controller.metadata.state import FeatureChanged
from ottla.cli.recovery import restore
from ottla.client import Admin
from ottla.core.clock import ManualClock
from ottla.protocol.api import ApiKey
from ottla.protocol.calls.backup import TopicProgress
from ottla.protocol.extensions.deleted_topics import UndeletableTopic
from ottla.protocol.messages.incremental_alter_configs_response import (
    AlterConfigsResourceResponse,
    IncrementalAlterConfigsResponse,
)
from storage.archive.store import StoreError
from tests.support.archive.fake_archive import START_MS, FakeArchive
from tests.support.client.command_line import CommandLine
from tests.support.controller.cluster_states import CLUSTER


@pytest.fixture
def services(ottla: CommandLine, monkeypatch: pytest.MonkeyPatch) -> Any:
    services: Any = SimpleNamespace(
        node_id=1,
        cluster_id=CLUSTER,
        clock=ManualClock(),
        authorizer=AllowAll(),
        metadata=SimpleNamespace(),
    )

    def serve(request: Any, node_id: int) -> Any:
        session = Session("1", "CLIENTS")
        return asyncio.run(
            serve_call_via_alter_configs(services, session, embedded_call(request), "")
        )

    monkeypatch.setattr(ottla.kafka, "_incremental_alter_configs", serve)
    monkeypatch.setattr(restore.time, "sleep", lambda _: None)
    return services


@pytest.fixture
def archive(services: Any) -> FakeArchive:
    return FakeArchive(services)


def report(done: int, *, is_finished: bool = False, error: str | None = None) -> TopicProgress:
    return TopicProgress(
        name="orders", is_finished=is_finished, downloaded_bytes=done, total_bytes=1000, error=error
    )


def test_status_sums_the_restores_of_all_brokers_and_fails_with_a_problem(
    ottla: CommandLine, archive: FakeArchive
) -> None:
    assert "none yet" in ottla("backup", "status").text
    archive.add_point("", "")
    archive.reports = [report(100), report(200, error="the store is down"), report(300)]
    done = ottla("backup", "status")
    assert done.code == 0
    assert "latest point    2023-11-14T22:13:22.123Z" in done.text
    assert "600 B of 3.0 kB downloaded; the store is down" in done.text
    archive.troubles = ["the archive is behind"]
    done = ottla("backup", "status", "--json")
    assert (done.code, done.json["problems"]) == (1, archive.troubles)


def test_a_long_list_arrives_whole_and_shows_the_oldest_the_named_and_the_newest(
    ottla: CommandLine, archive: FakeArchive
) -> None:
    archive.add_point(*[""] * 500, "größer", *[""] * 500)
    assert len(ottla("backup", "list", "--json").json) == 1001
    lines = ottla("backup", "list").lines
    assert [int(line.split()[-1]) for line in lines[2:-1]] == [1, 501, *range(992, 1002)]
    assert "größer" in lines[3]
    assert "989 points" in lines[-1]


def test_the_time_in_the_list_chooses_exactly_that_point(
    ottla: CommandLine, archive: FakeArchive
) -> None:
    archive.add_point("")
    archive.reports = [report(1000, is_finished=True)]
    assert ottla("restore", "--time", ottla("backup", "list").lines[2].split()[1]).code == 0
    assert archive.requests[0].timestamp_ms == START_MS + 1000


def test_changes_go_to_the_broker_with_the_lowest_id(
    ottla: CommandLine, archive: FakeArchive, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("OTTLA_BOOTSTRAP", ottla.kafka.bootstrap.split(",")[-1])
    archive.add_point("kept")
    for command in (("create", "new"), ("forget", "kept"), ("prune",), ("repair",)):
        assert ottla("backup", *command, "--dry-run").code == 0
        assert ottla("backup", *command, "--execute", "--json").json["executed"]
    assert "add --execute" in ottla("backup", "repair").text
    assert archive.changes == [("create", "new"), ("forget", "kept"), "prune", "repair"]
    calls = {node for node, key, _ in ottla.kafka.seen if key is ApiKey.INCREMENTAL_ALTER_CONFIGS}
    assert calls == {1}


def test_the_previews_of_retire_and_repair_show_what_is_at_stake(
    ottla: CommandLine, archive: FakeArchive
) -> None:
    assert "cannot be undone" in ottla("backup", "repair").text
    assert ottla("backup", "retire", "old").lines[0] == "Only old has orders."
    assert ottla("backup", "retire", "old", "--json").json["losses"] == ["Only old has orders."]
    assert archive.changes == []


@pytest.mark.parametrize(
    ("topic", "refusal", "is_promised"),
    [
        ("_schemas", "", True),
        ("_schemas", "it was rolled back", False),
        ("__transaction_state", "", False),
    ],
)
def test_an_unclean_election_promises_only_records_that_return(
    ottla: CommandLine,
    archive: FakeArchive,
    monkeypatch: pytest.MonkeyPatch,
    topic: str,
    refusal: str,
    is_promised: bool,
) -> None:
    monkeypatch.setattr("ottla.client.Admin.elect_leaders", lambda *_, **__: {(topic, 0): None})
    archive.view.refusal = refusal
    done = ottla("leader", "elect", "--unclean")
    assert (done.code, "return with their offsets" in done.text) == (0, is_promised)
    assert refusal in done.text


def test_a_release_leaves_out_restores_that_are_not_finished(
    ottla: CommandLine, archive: FakeArchive
) -> None:
    finished = archive.restored("done")
    archive.restored("busy", is_finished=False)
    assert "'busy' is not finished" in ottla("backup", "release", "done", "busy").errors
    assert "no restored topic 'other'" in ottla("backup", "release", "other").errors
    assert ottla("backup", "release").lines == [
        "done: the brokers do not report what retention deletes.",
        "Retention applies to done.",
    ]
    assert archive.changes == [("release", [finished])]


def test_a_restore_waits_until_every_broker_reports_it_as_finished(
    ottla: CommandLine, archive: FakeArchive
) -> None:
    finished = report(1000, is_finished=True)
    archive.reports = [finished, finished, report(5, error="no space"), *[finished] * 3]
    done = ottla("restore", "--topic", "orders")
    assert (done.code, archive.reports) == (0, [])
    assert "Topic orders waits: no space" in done.errors
    assert "100%  3.0 kB of 3.0 kB  1 of 1 topic restored" in done.errors
    assert "A note." in done.lines
    assert "ottla backup release orders " in done.lines[-1]


def test_the_progress_of_a_restore_without_a_download_reaches_its_end(ottla, archive):
    waiting = replace(report(0), total_bytes=0)
    archive.reports = [waiting] * 3 + [replace(waiting, is_finished=True)] * 3
    done = ottla("restore", "--topic", "orders")
    assert done.errors.splitlines()[-2:] == ["0 of 1 topic restored", "1 of 1 topic restored"]


def test_a_restore_names_a_newer_copy_that_can_be_undeleted(ottla, archive, monkeypatch):
    def warning(name, deleted_ms, *options):
        kept = UndeletableTopic(name, bytes(16), 1, deleted_ms, deleted_ms + 86_400_000)
        monkeypatch.setattr(Admin, "list_deleted_topics", lambda _: [kept])
        done = ottla("restore", "--topic", "orders", "--dry-run", *options)
        assert done.code == 0
        return done.errors

    assert f"topic undelete orders --id={'A' * 22} --as NAME" in warning("orders", START_MS + 1)
    assert "undelete" not in warning("orders", START_MS - 1)
    assert "undelete" not in warning("invoices", START_MS + 1)
    assert "undelete" not in warning("orders", START_MS + 1, "--point", "earlier")


def test_ctrl_c_before_the_response_reports_that_the_restore_may_continue(ottla, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    monkeypatch.setattr(Admin, "restore", interrupt)
    done = ottla("restore", "--topic", "orders")
    assert done.code == 130
    assert "the cluster continues it" in done.errors


def test_a_dry_run_shows_the_plan(ottla: CommandLine, archive: FakeArchive) -> None:
    done = ottla("restore", "--topic", "orders", "--as", "old", "--dry-run")
    assert "orders as old" in done.text
    assert (done.lines[-1], archive.changes) == ("Nothing was changed.", [])


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        ("--time 2026-01-31T12:00", "write 2026-01-31T12:00:00Z for UTC"),
        ("--time 01/02/2026", "is not a date and time"),
        ("--time 9999-01-31T12:00Z", "is in the future"),
        ("--time 2020-01-31T12:00Z --point a", "exclude each other"),
        ("--as other", "--as needs --topic"),
        ("--topic=", "cannot be empty"),
        ("orders", "needs an option before it"),
        ("--from-kafka", "needs the log directories"),
        ("--from-kafka dir --topic t", "the whole cluster"),
        ("--brokers 2", "add --archive"),
        ("--archive dir --bootstrap 127.0.0.1:1", "--archive starts a new cluster"),
    ],
)
def test_wrong_usage_asks_no_cluster(ottla: CommandLine, arguments: str, error: str) -> None:
    done = ottla("restore", *arguments.split())
    assert (done.code, ottla.kafka.seen) == (2, [])
    assert error in done.errors


def test_each_state_that_prevents_a_call_has_its_remedy(
    ottla: CommandLine, services: Any, archive: FakeArchive
) -> None:
    archive.add_point("kept")
    assert "'kept' already exists" in ottla("backup", "create", "kept").errors
    assert "no restore point 'other'" in ottla("backup", "forget", "other").errors
    archive.view.is_current, archive.view.error = False, StoreError("the store is down")
    assert ottla("backup", "forget", "kept").errors.startswith("error: the store is down")
    archive.cluster.state.replay(FeatureChanged(METADATA_VERSION_FEATURE, 26))
    assert "ottla upgrade finalize" in ottla("restore").errors
    services.archive = None
    assert "set ottla.archive.url" in ottla("backup", "status").errors
    assert archive.changes == []


def test_an_older_broker_is_named_as_such(
    ottla: CommandLine, monkeypatch: pytest.MonkeyPatch
) -> None:
    message = "the name of a broker is its id, not '/archive/status'"
    response = IncrementalAlterConfigsResponse(
        0, [AlterConfigsResourceResponse(42, message, 4, "")]
    )
    monkeypatch.setattr(ottla.kafka, "_incremental_alter_configs", lambda *_: response)
    assert "need Ottla 0.3" in ottla("backup", "status").errors


def test_kafkas_directories_are_not_read_for_a_cluster_that_has_topics(
    ottla: CommandLine, archive: FakeArchive, tmp_path: Path
) -> None:
    ottla.kafka.create("orders")
    assert "has 1 topic (orders)" in ottla("restore", "--from-kafka", str(tmp_path)).errors


@pytest.mark.parametrize("command", ["restore --data new", "backup list", "backup verify"])
def test_a_wrong_name_of_an_archive_creates_nothing(
    ottla: CommandLine, command: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    done = ottla(*command.split(), "--archive", "absent")
    assert (done.code, [*tmp_path.iterdir()]) == (1, [])
    assert f"{tmp_path}/absent" in done.errors


@pytest.mark.parametrize(
    ("ids_after", "code"),
    [([b"restored"], 0), ([], 1), ([b"another"], 1)],
    ids=["released", "deleted", "created again"],
)
def test_a_restore_fails_if_its_topic_is_deleted_meanwhile(
    ottla, archive, monkeypatch, ids_after, code
):
    def list_topics(*_, **__):
        ids = [b"restored"] if archive.reports else ids_after
        return [SimpleNamespace(name="orders", topic_id=one) for one in ids]

    monkeypatch.setattr("ottla.client.Admin.list_topics", list_topics)
    archive.reports = [report(5)] * 3
    done = ottla("restore", "--topic", "orders")
    assert (done.code, "Restored 1 topic" in done.text) == (code, not code)
    assert ("not confirmed" in done.errors) == bool(code)
