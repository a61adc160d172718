from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from ottla.cli.cluster import quorum
from ottla.client.admin import Admin
from ottla.client.errors import DeadlineError
from ottla.client.model import QuorumDescription, QuorumReplica
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import uuid_from_text
from tests.support.client.command_line import CommandLine

DIRECTORY = "ABCDEFGHIJKLMNOPQRSTUA"
FOUND = QuorumDescription(
    leader_id=2,
    leader_epoch=7,
    high_watermark=90,
    voters=(
        QuorumReplica(1, uuid_from_text(DIRECTORY), 60, 30, 5, None),
        QuorumReplica(2, None, None, None, None, None),
    ),
    observers=(QuorumReplica(9, None, 90, 0, 6, 6),),
    listeners={1: {"RAFT": "one:1"}},
)


@pytest.fixture
def calls(monkeypatch: pytest.MonkeyPatch) -> list[Any]:
    made: list[Any] = []
    monkeypatch.setattr(Admin, "describe_quorum", lambda _: FOUND)
    monkeypatch.setattr(Admin, "add_voter", lambda _, *arguments: made.append(arguments))
    monkeypatch.setattr(Admin, "remove_voter", lambda _, *arguments: made.append(arguments))
    return made


def test_describe(ottla: CommandLine, calls: list[Any]) -> None:
    done = ottla("quorum", "describe")
    assert done.lines[0] == "Node 2 leads in epoch 7; entries below offset 90 are committed."
    assert [line.split() for line in done.lines[3:]] == [
        ["1", "voter", "60", "30", DIRECTORY, "one:1"],
        ["2", "leader", "?", "?"],
        ["9", "observer", "90", "0"],
    ]
    as_json = ottla("quorum", "describe", "--json").json
    assert (as_json["leader"], as_json["high_watermark"]) == (2, 90)
    assert as_json["voters"][0]["directory_id"] == DIRECTORY
    assert as_json["observers"][0]["node"] == 9


def test_voters_are_added_and_removed(ottla: CommandLine, calls: list[Any]) -> None:
    added = ottla(
        "quorum", "add-voter", "4", "--directory-id", DIRECTORY, "--raft", "[::1]:5",
        "--internal", "host:6",
    )  # fmt: skip
    assert added.text == "Node 4 is a voter now.\n"
    assert ottla("quorum", "remove-voter", "4").text == "Node 4 is no longer a voter.\n"
    removed = ottla("quorum", "remove-voter", "4", "--directory-id", DIRECTORY, "--json")
    assert removed.json == {"node": 4, "removed": True}
    directory_id = uuid_from_text(DIRECTORY)
    assert calls == [(4, directory_id, ("::1", 5), ("host", 6)), (4, None), (4, directory_id)]


def test_what_the_quorum_refuses(
    ottla: CommandLine, monkeypatch: pytest.MonkeyPatch, calls: list[Any]
) -> None:
    def refuse(*_: object) -> None:
        raise ProtocolError(ErrorCode.VOTER_NOT_FOUND, "node 4 is not a voter")

    monkeypatch.setattr(Admin, "remove_voter", refuse)
    done = ottla("quorum", "remove-voter", "4")
    assert done.code == 1
    assert done.errors == "error: node 4 is not a voter (VOTER_NOT_FOUND)\n"


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (["add-voter", "4", "--directory-id", "short", "--raft", "h:1"], "22 characters"),
        (["add-voter", "4", "--directory-id", DIRECTORY, "--raft", "h"], "expected HOST:PORT"),
        (["add-voter", "4", "--directory-id", DIRECTORY, "--raft", "h:0"], "expected HOST:PORT"),
        (["add-voter", "4", "--raft", "h:1"], "--directory-id"),
        (["remove-voter", "-1"], "No such option"),
    ],
)
def test_wrong_usage(
    ottla: CommandLine, calls: list[Any], arguments: list[str], words: str
) -> None:
    done = ottla("quorum", *arguments)
    assert done.code == 2
    assert words in done.errors
    assert calls == []


@pytest.mark.parametrize(
    ("command", "error"),
    [
        (f"add-voter 4 --directory-id {DIRECTORY} --raft h:1", ""),
        (f"add-voter 2 --directory-id {DIRECTORY} --raft h:1", "already a voter"),
        (f"remove-voter 1 --directory-id {DIRECTORY}", ""),
        (f"remove-voter 1 --directory-id B{DIRECTORY[1:]}", "another directory id"),
        ("remove-voter 9", "not among the voters 1, 2"),
    ],
)
def test_a_dry_run_fails_if_the_voters_rule_the_change_out(ottla, calls, command, error):
    done = ottla("quorum", *command.split(), "--dry-run")
    assert (done.code, error in done.errors, calls) == (bool(error), True, [])


@pytest.mark.parametrize(
    ("is_terminal", "words", "typed", "is_removed", "is_warned"),
    [
        (True, "1", b"n\n", False, True),
        (True, "1", b"y\n", True, True),
        (True, "1 --yes", b"", True, False),
        pytest.param(True, "2", b"", True, False, id="the voter is dead"),
        pytest.param(False, "1", b"", True, True, id="a script is not asked"),
    ],
)
def test_a_healthy_voter_is_not_removed_silently(
    ottla, calls, monkeypatch, is_terminal, words, typed, is_removed, is_warned
):
    healthy = replace(FOUND.voters[0], lag=0)
    found = replace(FOUND, voters=(healthy, FOUND.voters[1]))
    monkeypatch.setattr(Admin, "describe_quorum", lambda _: found)
    monkeypatch.setattr(quorum, "must_ask", lambda yes: is_terminal and not yes)
    done = ottla("quorum", "remove-voter", *words.split(), stdin=typed)
    assert (bool(calls), done.code == 0) == (is_removed, is_removed)
    addition = f"ottla quorum add-voter 1 --directory-id {DIRECTORY} --raft one:1"
    assert (addition in done.errors) == is_warned


@pytest.mark.parametrize(
    ("words", "is_refused"), [("2 --dry-run", True), ("2", True), ("3 --dry-run", False)]
)
def test_a_dry_run_and_a_terminal_report_a_removal_that_leaves_no_majority(
    ottla, calls, monkeypatch, words, is_refused
):
    voters = tuple(
        QuorumReplica(node_id, None, 90, 0, heard_ms, heard_ms)
        for node_id, heard_ms in ((1, 9000), (2, 9000), (3, 4000))
    )
    monkeypatch.setattr(Admin, "describe_quorum", lambda _: replace(FOUND, voters=voters))
    monkeypatch.setattr(quorum, "must_ask", lambda yes: True)
    done = ottla("quorum", "remove-voter", *words.split(), stdin=b"y\n")
    assert (done.code, calls) == (int(is_refused), [])
    assert ("'ottla quorum remove-voter 3' (INVALID_REQUEST)" in done.errors) == is_refused


@pytest.mark.parametrize(
    ("error", "code"), [(KeyboardInterrupt(), 130), (DeadlineError("late"), 1)]
)
@pytest.mark.parametrize(
    "command", ["remove-voter 4", f"add-voter 4 --directory-id {DIRECTORY} --raft h:1"]
)
def test_an_unfinished_change_may_still_take_effect(
    ottla, calls, monkeypatch, command, error, code
):
    def stop(*_: object) -> None:
        raise error

    monkeypatch.setattr(Admin, "add_voter", stop)
    monkeypatch.setattr(Admin, "remove_voter", stop)
    done = ottla("quorum", *command.split())
    assert done.code == code
    assert "of voter 4 may still take effect" in done.errors
    assert "'ottla quorum describe'" in done.errors
