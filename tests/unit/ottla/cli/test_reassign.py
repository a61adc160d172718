"""`ottla reassign`, against a cluster in memory."""

from __future__ import annotations

import json
from pathlib import Path
from types import SimpleNamespace

import pytest

from ottla.cli.moves import moving
from ottla.cli.moves.plan_output import ids_text, plan_json, show_plan
from ottla.cli.options import common
from ottla.client.configs import ResourceKind
from ottla.client.reassignments import LogDirectoryDescription
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.problems import PROBLEMS_SETTING, Problem, ProblemKind
from ottla.core.health.steps import Action, manual_step
from ottla.core.reassignment.planner import Change
from ottla.protocol.calls.moves import Loss
from tests.support.client.command_line import CommandLine
from tests.support.client.moving_cluster import MovingCluster

CHANGES = [
    Change("t", 0, (1, 2, 3), (4, 2, 3), 1_500),
    Change("t", 1, (1, 2), (2, 1), 9_000),
]


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> MovingCluster:
    cluster = MovingCluster()
    monkeypatch.setattr(common, "admin", lambda bootstrap: cluster)
    monkeypatch.setattr(moving, "POLL_SECONDS", 0.0)
    return cluster


def spread(cluster: MovingCluster) -> None:
    """Four partitions on brokers 1 to 3; 4 has nothing."""
    for index in range(4):
        first = index % 3
        cluster.add("t", index, tuple((first + n) % 3 + 1 for n in range(3)), 1_000)


def balanced(cluster: MovingCluster) -> None:
    for index in range(4):
        cluster.add("t", index, tuple((index + n) % 4 + 1 for n in range(3)), 1_000)


def test_a_plan_is_shown_and_written(
    ottla: CommandLine, cluster: MovingCluster, tmp_path: Path
) -> None:
    spread(cluster)
    file = tmp_path / "plan.json"
    done = ottla("reassign", "plan", "--out", str(file))
    assert done.code == 0, done
    assert "copies 3 replicas: 3.0 kB to move." in done.text
    assert f"'ottla reassign apply {file}' applies it" in done.text
    written = json.loads(file.read_text())
    found = ottla("reassign", "plan", "--json").json
    assert {(one["topic"], one["partition"]): one["after"] for one in found} == {
        (one["topic"], one["partition"]): one["replicas"] for one in written["partitions"]
    }
    assert sum(one["bytes_to_move"] for one in found) == 3_000
    assert cluster.calls == []


def test_the_plan_of_a_balanced_cluster_is_empty(
    ottla: CommandLine, cluster: MovingCluster
) -> None:
    balanced(cluster)
    assert ottla("reassign", "plan").lines == [
        "Nothing to do: the replicas and leaders are where they should be."
    ]
    assert ottla("reassign", "plan", "--json").json == []


def test_brokers_and_drain_say_who_may_have_replicas(
    ottla: CommandLine, cluster: MovingCluster
) -> None:
    balanced(cluster)
    for arguments in (("--brokers", "1,2,3"), ("--drain", "4")):
        found = ottla("reassign", "plan", *arguments, "--json").json
        assert found
        assert all(4 not in one["after"] and len(one["after"]) == 3 for one in found)


@pytest.mark.parametrize(
    ("arguments", "code", "words"),
    [
        (("plan", "--brokers", "1,x"), 2, "expected broker ids"),
        (("plan", "--brokers", "1,2,9"), 1, "broker 9 is not live"),
        (("plan", "--topic", "nowhere"), 1, "there is no topic 'nowhere'"),
        (("apply", "nowhere.json"), 1, "cannot read nowhere.json"),
    ],
)
def test_bad_input_gets_a_sentence(
    ottla: CommandLine, cluster: MovingCluster, arguments: tuple[str, ...], code: int, words: str
) -> None:
    balanced(cluster)
    done = ottla("reassign", *arguments)
    assert done.code == code
    assert words in done.errors
    assert "Traceback" not in done.errors
    assert cluster.calls == []


def test_a_dry_run_shows_what_a_plan_changes(ottla, cluster, tmp_path):
    spread(cluster)
    file = str(tmp_path / "plan.json")
    planned = ottla("reassign", "plan", "--out", file, "--json").json
    assert planned
    assert ottla("reassign", "apply", file, "--dry-run", "--json").json == planned
    assert cluster.calls == []


def test_a_plan_is_carried_out(ottla: CommandLine, cluster: MovingCluster, tmp_path: Path) -> None:
    spread(cluster)
    file = str(tmp_path / "plan.json")
    ottla("reassign", "plan", "--out", file)
    done = ottla("reassign", "apply", file, "--throttle", "1MB/s")
    assert done.code == 0, done
    partitions = len(json.loads(Path(file).read_text())["partitions"])
    assert done.lines == [f"Done: {partitions} partitions reassigned, 3.0 kB moved."]
    assert "100%" in done.errors
    assert ottla("reassign", "plan", "--json").json == []
    again = ottla("reassign", "apply", file, "--json")
    assert again.json == {"partitions": partitions, "bytes_moved": 0}


@pytest.mark.parametrize("rate", ["fast", "0", "-5", "1.5.2MB"])
def test_a_rate_that_is_none(
    ottla: CommandLine, cluster: MovingCluster, tmp_path: Path, rate: str
) -> None:
    spread(cluster)
    file = str(tmp_path / "plan.json")
    ottla("reassign", "plan", "--out", file)
    done = ottla("reassign", "apply", file, "--throttle", rate)
    assert done.code == 2
    assert "expected bytes a second" in done.errors
    assert cluster.calls == []


def test_status_tells_the_bytes(ottla: CommandLine, cluster: MovingCluster) -> None:
    balanced(cluster)
    assert ottla("reassign", "status").lines == ["No partition is being reassigned."]
    cluster.moving = False
    cluster.alter_reassignments({("t", 0): (1, 2, 4)})
    cluster.sizes[4]["t", 0] = 250
    assert ottla("reassign", "status", "--json").json == [
        {
            "topic": "t",
            "partition": 0,
            "replicas": [1, 2, 4],
            "adding": [4],
            "removing": [3],
            "bytes_copied": 250,
            "bytes_in_all": 1_000,
        }
    ]
    row = ottla("reassign", "status").lines[-1]
    assert row.split() == ["t", "0", "1,", "2,", "4", "4", "3", "250", "B", "1.0", "kB"]


def test_cancel_ends_the_moves_of_one_topic_or_of_all(
    ottla: CommandLine, cluster: MovingCluster
) -> None:
    balanced(cluster)
    cluster.add("u", 0, (1, 2, 3))
    cluster.moving = False
    cluster.alter_reassignments({("t", 0): (1, 2, 4), ("u", 0): (1, 2, 4)})
    done = ottla("reassign", "cancel", "--topic", "t")
    assert done.lines == ["Cancelled the move of 1 partition."]
    assert cluster.replicas["t", 0] == (1, 2, 3)
    assert [*cluster.ongoing] == [("u", 0)]
    assert ottla("reassign", "cancel", "--json").json == [{"topic": "u", "partition": 0}]
    assert ottla("reassign", "cancel").lines == ["No partition is being reassigned."]


def test_the_cancellation_of_a_partition_spares_the_other_moves(
    ottla: CommandLine, cluster: MovingCluster
) -> None:
    balanced(cluster)
    cluster.moving = False
    cluster.alter_reassignments({("t", 0): (1, 2, 4), ("t", 1): (2, 3, 1)})
    assert ottla("reassign", "cancel", "--partition", "0").code == 2
    words = ("reassign", "cancel", "--topic", "t", "--partition", "0")
    assert ottla(*words).lines == ["Cancelled the move of 1 partition."]
    assert ottla(*words).lines == ["None of these partitions is being reassigned."]
    assert [*cluster.ongoing] == [("t", 1)]


@pytest.mark.parametrize("options", [(), ("--json",)])
def test_a_refused_cancellation_does_not_hide_the_others(
    ottla: CommandLine, cluster: MovingCluster, options: tuple[str, ...]
) -> None:
    balanced(cluster)
    cluster.add("u", 0, (1, 2, 3))
    cluster.moving = False
    cluster.alter_reassignments({("t", 0): (1, 2, 4), ("u", 0): (1, 2, 4)})
    cluster.uncancellable["t", 0] = ProtocolError(ErrorCode.INVALID_REPLICA_ASSIGNMENT, "t-0 stays")
    done = ottla("reassign", "cancel", *options)
    assert (done.code, [*cluster.ongoing]) == (1, [("t", 0)])
    assert "t-0 stays" in done.errors
    if options:
        assert done.json == [{"topic": "u", "partition": 0}]
    else:
        assert done.lines == ["Cancelled the moves of 1 of 2 partitions."]


def test_a_plan_as_a_table(capsys: pytest.CaptureFixture[str]) -> None:
    show_plan(CHANGES)
    lines = [line for line in capsys.readouterr().out.splitlines() if line.strip()]
    assert lines[0].split()[:3] == ["Topic", "Partition", "Replicas"]
    assert lines[2].split() == ["t", "0", "1,", "2,", "3", "4,", "2,", "3", "4", "1", "1.5", "kB"]
    assert lines[3].split()[-4:] == ["none", "none", "0", "B"]
    assert lines[-1] == "The plan changes 2 partitions and copies 1 replica: 1.5 kB to move."


def test_an_empty_plan(capsys: pytest.CaptureFixture[str]) -> None:
    show_plan([])
    assert capsys.readouterr().out.startswith("Nothing to do")


def test_as_json() -> None:
    assert plan_json(CHANGES)[0] == {
        "topic": "t",
        "partition": 0,
        "before": [1, 2, 3],
        "after": [4, 2, 3],
        "bytes_to_move": 1_500,
    }
    assert [one["bytes_to_move"] for one in plan_json(CHANGES)] == [1_500, 0]


def test_ids() -> None:
    assert (ids_text([3, 1]), ids_text([])) == ("3, 1", "none")


def test_a_plan_that_was_edited_carelessly_is_noticed(ottla, cluster, tmp_path):
    cluster.add("edited", 0, (1, 2, 3))
    file, entry = tmp_path / "plan.json", '"topic": "edited", "partition": 0, "replicas": [3]'
    file.write_text(f'{{"partitions": [{{"replicas": [1, 2, 4], {entry}}}]}}')
    assert "has 'replicas' twice" in ottla("reassign", "apply", str(file)).errors
    file.write_text(f'{{"partitions": [{{{entry}}}]}}')
    assert "lowers the replication factor" in ottla("reassign", "apply", str(file)).errors


def test_a_confirmed_plan_is_refused_if_its_topic_has_changed(
    ottla, cluster, tmp_path, monkeypatch
):
    cluster.add("edited", 0, (1, 2, 3))
    file = tmp_path / "plan.json"
    file.write_text('{"partitions": [{"topic": "edited", "partition": 0, "replicas": [3]}]}')
    module = "ottla.cli.moves.reassign"
    monkeypatch.setattr(f"{module}.must_ask", lambda yes: True)
    monkeypatch.setattr(f"{module}.confirm", lambda *_: cluster.add("edited", 1, (1, 2, 3)))
    assert "partitions of topic 'edited'" in ottla("reassign", "apply", str(file)).errors
    assert cluster.calls == []


def test_status_lists_the_moves_between_disks(ottla, cluster):
    balanced(cluster)
    cluster.future_sizes[2] = {("t", 0): 250}
    done = ottla("reassign", "status")
    assert ["t", "0", "2", "/b", "250", "B", "1.0", "kB"] in [line.split() for line in done.lines]
    assert "ottla reassign disks BROKER --cancel" in done.text
    assert "No partition" not in done.text
    done = ottla("reassign", "status", "--json")
    assert (done.code, done.json, "(t-0)" in done.errors) == (0, [], True)


def test_cancel_names_the_selected_moves_between_disks(ottla, cluster):
    balanced(cluster)
    cluster.future_sizes[2] = {("t", 0): 250}
    done = ottla("reassign", "cancel")
    assert (done.code, "No partition" in done.text) == (0, False)
    assert "disks of broker 2: 1 partition (t-0)" in done.errors
    assert "ottla reassign disks BROKER --cancel" in done.errors
    assert not ottla("reassign", "cancel", "--topic", "t", "--partition", "1").errors


@pytest.mark.parametrize("command", ["status", "cancel"])
def test_silent_brokers_are_left_out_and_only_two_are_awaited(ottla, cluster, command):
    balanced(cluster)
    cluster.moving = False
    cluster.alter_reassignments({("t", 1): (2, 3, 1)})
    cluster.future_sizes[1] = {("t", 0): 250}
    cluster.silent = {2, 3}
    done = ottla("reassign", command)
    assert done.code == 0, done
    assert "ottla reassign disks" in done.text + done.errors
    assert "4 could not be described" in done.errors


@pytest.mark.parametrize("command", ["status", "cancel"])
def test_a_user_who_may_not_describe_log_directories_gets_a_warning(ottla, cluster, command):
    def refuse(broker_ids, *, timeout_ms):
        raise ProtocolError(ErrorCode.CLUSTER_AUTHORIZATION_FAILED)

    cluster.describe_log_directories = refuse
    done = ottla("reassign", command)
    assert (done.code, done.lines) == (0, ["No partition is being reassigned."])
    assert "could not be described" in done.errors


@pytest.fixture
def disk_requests(cluster):
    """Give broker 1 three disks, and return the list of the moves that it is asked for."""
    requests = []
    directories = [
        LogDirectoryDescription("/a", None, {("t", 0): 10, ("t", 1): 10, ("u", 0): 10}, 100, 5),
        LogDirectoryDescription("/b", None, {("t", 2): 10}, 100, 30, future_sizes={("u", 0): 1}),
        LogDirectoryDescription("/c", "KAFKA_STORAGE_ERROR", {}, -1, -1),
    ]
    cluster.describe_log_directories = lambda _: {1: directories}
    cluster.describe_configs = lambda resource, _: MovingCluster.describe_configs(cluster, resource)
    cluster.move_between_disks = lambda _, paths: requests.append(paths) or {}
    return requests


@pytest.mark.parametrize(
    ("words", "requested"),
    [
        ("--to /b --topic t", [{("t", 0): "/b", ("t", 1): "/b"}]),
        ("--to /b/ --topic t --partition 1", [{("t", 1): "/b"}]),
        ("--to /b --from /a", [{("t", 0): "/b", ("t", 1): "/b", ("u", 0): "/b"}]),
        ("--to /b --from /a --dry-run", []),
        ("--to /b --topic t --partition 2", []),
        ("--cancel", [{("u", 0): "/a"}]),
        ("--cancel --to /b", [{("u", 0): "/a"}]),
        ("--cancel --to /a", []),
        ("--cancel --topic t", []),
    ],
)
def test_disks_moves_or_cancels_only_the_selected_replicas(ottla, disk_requests, words, requested):
    assert (ottla("reassign", "disks", "1", *words.split()).code, disk_requests) == (0, requested)


@pytest.mark.parametrize(
    ("words", "error"),
    [
        ("1 --to /b", "name the replicas"),
        ("1 --to /typo --topic t", "which has /a, /b, /c"),
        ("1 --to /c --topic t", "is offline"),
        ("1 --to /b --topic typo", "no usable replica of topic 'typo'"),
        ("1 --to /b --topic t --partition 9", "no usable replica of t-9"),
        ("1 --to /a --from /b", "need 10 B, but /a has only 5 B free"),
        ("9 --cancel", "broker 9 is not live"),
    ],
)
def test_disks_refuses_a_wrong_selection_and_moves_nothing(ottla, disk_requests, words, error):
    done = ottla("reassign", "disks", *words.split())
    assert (bool(done.code), error in done.errors, disk_requests) == (True, True, [])


@pytest.mark.usefixtures("disk_requests")
def test_disks_fails_if_the_broker_refuses_a_replica(ottla, cluster):
    cluster.move_between_disks = lambda *_: {("t", 0): ProtocolError(ErrorCode.KAFKA_STORAGE_ERROR)}
    done = ottla("reassign", "disks", "1", "--to", "/b", "--topic", "t", "--json")
    assert (done.code, done.json) == (1, [{"topic": "t", "partition": 1, "directory": "/b"}])


@pytest.mark.parametrize(("reserve", "is_refused"), [(11, False), (12, True), (64, True)])
def test_disks_counts_the_reserve_and_the_running_moves(
    ottla, cluster, disk_requests, reserve, is_refused
):
    cluster.configs[ResourceKind.BROKER, "1"] = {"ottla.log.min.free.bytes": str(reserve)}
    done = ottla("reassign", "disks", "1", "--to", "/b", "--topic", "t", "--partition", "1")
    assert bool(done.code) == ("above its reserve" in done.errors) == is_refused
    assert bool(disk_requests) != is_refused


@pytest.mark.parametrize(
    ("records", "consumers_wait"),
    [
        ("the damaged offsets 5 to 7", True),
        ("the missing offsets 5 to 7", False),
        ("records from before an unclean election", False),
    ],
)
def test_give_up_mentions_waiting_consumers_only_for_damage(
    ottla, cluster, records, consumers_wait
):
    cluster.move_losses = lambda _: [Loss("t", 0, records)]
    cluster.give_up_replicas = lambda *_, validate_only: None
    cluster.broker_holdings = lambda _: SimpleNamespace(partitions=[])
    done = ottla("reassign", "give-up", "3", "--execute", "--yes")
    assert (done.code, "Consumers still wait" in done.text) == (0, consumers_wait)


@pytest.mark.parametrize(("full_path", "is_refused"), [("/a", False), ("/b", True)])
def test_disks_refuses_a_target_that_the_broker_reports_as_full(
    ottla, cluster, disk_requests, full_path, is_refused
):
    enlarge = manual_step(Action.ENLARGE_DISK, "enlarge the disk", path=full_path)
    report = json.dumps([Problem.with_steps(ProblemKind.DISK_FULL, "full", enlarge).as_json()])
    cluster.configs[ResourceKind.BROKER, "1"] = {PROBLEMS_SETTING: report}
    done = ottla("reassign", "disks", "1", "--to", "/b", "--topic", "t")
    assert ("/b is full" in done.errors, not disk_requests) == (is_refused, is_refused)


@pytest.mark.parametrize(
    "command",
    [
        "broker drain 4",
        "broker fill 4",
        "reassign apply PLAN",
        "reassign cancel",
        "reassign give-up 4",
        "reassign rebalance",
    ],
)
def test_a_cluster_without_goals_is_refused_and_nothing_moves(ottla, cluster, tmp_path, command):
    spread(cluster)
    file = str(tmp_path / "plan.json")
    ottla("reassign", "plan", "--out", file)
    cluster.has_goals = lambda: False
    done = ottla(*(file if word == "PLAN" else word for word in command.split()))
    assert (done.code, cluster.calls) == (1, [])
    assert "kafka-reassign-partitions" in done.errors
