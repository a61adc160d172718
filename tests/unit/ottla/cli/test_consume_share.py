from __future__ import annotations

from unittest.mock import Mock

import pytest

from ottla.cli.records import consume_groups
from ottla.cli.terminal.output import ReaderGone
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from tests.support.client.command_line import CommandLine
from tests.support.client.fake_shares import FakeShares

COMMAND = ("consume", "jobs", "--share", "workers", "--timeout", "2")


@pytest.fixture
def ottla(monkeypatch: pytest.MonkeyPatch) -> CommandLine:
    return CommandLine(FakeShares(), monkeypatch)


def test_a_count_limit_acquires_no_further_record(ottla):
    assert ottla(*COMMAND, "-n", "4").lines == ["0-0", "0-1", "0-2", "1-0"]
    assert len(ottla.kafka.deliveries) == len(ottla.kafka.finished) == 4
    assert ottla(*COMMAND).lines == ["1-1", "1-2"]


def test_a_record_that_is_not_printed_is_delivered_again(ottla, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(consume_groups, "flush", Mock(side_effect=[None, ReaderGone]))
        assert ottla(*COMMAND).code == 0
    again = ottla(*COMMAND, "-n", "1", "--json").json
    assert (again["value"], again["delivery_count"]) == ("0-1", 2)


def test_an_expired_lock_is_reported(ottla):
    ottla.kafka.errors[ApiKey.SHARE_ACKNOWLEDGE].append(ErrorCode.INVALID_RECORD_STATE)
    assert "did not confirm 2 of the printed records" in ottla(*COMMAND, "-n", "2").errors


@pytest.mark.parametrize(
    ("options", "advice"),
    [
        ("--from-beginning", "share.auto.offset.reset=earliest"),
        ("--isolation read_committed", "share.isolation.level=read_committed"),
        ("--isolation read_uncommitted", "share.isolation.level=read_uncommitted"),
        ("--group other", "exclude each other"),
        ("--partition 0", "chooses its partitions"),
    ],
)
def test_options_that_a_share_group_cannot_obey_are_refused(ottla, options, advice):
    done = ottla(*COMMAND, *options.split())
    assert (done.code, ottla.kafka.seen) == (2, [])
    assert advice in done.errors
