"""`--dry-run` and `--execute` work wherever a command changes a cluster."""

import pytest
import typer

from ottla.cli.main import build_app

CHANGING = {
    "topic create": ("t2",),
    "topic delete": ("t",),
    "topic delete-records": ("t", "--before", "end"),
    "config set": ("retention.ms=1h", "--topic", "t"),
    "config unset": ("retention.ms", "--topic", "t"),
    "leader elect": (),
    "reassign apply": ("plan.json",),
    "reassign cancel": (),
    "reassign disks": ("1", "--cancel"),
    "quota set": ("producer_byte_rate=1MB", "--any-client"),
    "quota unset": ("producer_byte_rate", "--any-client"),
    "group reset-offsets": ("g", "--all-topics", "--to-latest"),
    "group delete-offsets": ("g", "t"),
    "group delete": ("g",),
    "broker drain": ("1",),
    "broker remove": ("1",),
    "reassign rebalance": (),
    "reassign give-up": ("1",),
    "broker fill": ("1",),
    "broker unregister": ("1",),
    "quorum add-voter": ("4", "--directory-id", "A" * 22, "--raft", "127.0.0.1:1"),
    "quorum remove-voter": ("1",),
    "certs create": ("--client", "alice"),
    "certs renew": (),
    "txn abort": ("--topic", "t", "--partition", "0", "--start-offset", "0"),
    "dlt retry": ("t.dlt",),
    "dlt purge": ("t.dlt",),
    "backup create": ("name",),
    "backup forget": ("name",),
    "backup prune": (),
    "backup release": (),
    "backup repair": (),
    "backup retire": ("old",),
    "backup take-over": (),
    "backup undelete": ("old",),
    "restore": (),
}


def options_of(command):
    found = typer.main.get_command(build_app())
    for name in command.split():
        found = found.get_command(None, name)
    return {option for parameter in found.params for option in parameter.opts}


@pytest.mark.slow
@pytest.mark.parametrize("command", CHANGING)
def test_every_command_that_changes_something_has_both(ottla, command):
    assert {"--dry-run", "--execute"} <= options_of(command)
    done = ottla(*command.split(), *CHANGING[command], "--dry-run", "--execute")
    assert done.code == 2
    assert "exclude each other" in done.errors


def test_a_dry_run_says_what_would_be_done_and_changes_nothing(ottla):
    (partition,) = ottla.kafka.create("t")
    ottla("produce", "t", stdin=b"a\nb\nc\n")
    for command, shown in {
        "topic create": "Topic t2 could be created: ",
        "topic delete": "Topic t would be deleted.",
        "topic delete-records": "Partition 0 of t would begin at offset 3.",
        "config set": "retention.ms could be changed for",
    }.items():
        done = ottla(*command.split(), *CHANGING[command], "--dry-run")
        assert done.code == 0, done.errors
        assert done.text.startswith(shown)
    assert list(ottla.kafka.topics) == ["t"]
    assert partition.values() == [b"a", b"b", b"c"]
