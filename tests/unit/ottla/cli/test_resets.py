"""A reset or a deletion changes what the user means, or says why not."""

import time

import pytest

from ottla.core.errors import ErrorCode
from ottla.core.text.positions import time_text
from ottla.protocol.api import ApiKey
from ottla.record.build import build_batch

NOON = 1_706_702_400_000  # 2024-01-31 12:00 UTC
HOUR = 3_600_000
RESET = ("group", "reset-offsets", "readers", "--topic", "t", "--execute")


@pytest.fixture(autouse=True)
def hourly_records(ottla):
    """Offset 10 is from noon, and the group has read up to offset 15."""
    ottla.kafka.create("t", 1)
    for hours in range(-10, 10):
        ottla.kafka.append("t", 0, build_batch([(None, b"v", (), NOON + hours * HOUR)]))
    ottla.kafka.committed = {("t", 0): 15}


@pytest.fixture
def set_zone():
    with pytest.MonkeyPatch.context() as patch:
        yield lambda zone: (patch.setenv("TZ", zone), time.tzset())
    time.tzset()


@pytest.mark.parametrize("text", [str(NOON), str(NOON // 1000), time_text(NOON)])
def test_a_reset_accepts_the_times_that_ottla_prints(ottla, text):
    assert ottla(*RESET, "--to-datetime", text).code == 0
    assert ottla.kafka.committed["t", 0] == 10


@pytest.mark.parametrize("number", [NOON, NOON // 1000])
def test_a_timestamp_is_no_offset(ottla, number):
    done = ottla(*RESET, "--to-offset", str(number))
    assert (done.code, ottla.kafka.committed["t", 0]) == (2, 15)
    assert "looks like a time" in done.errors


def test_a_reset_that_skips_everything_warns(ottla):
    assert "beyond the log" in ottla(*RESET, "--to-offset", "12,742").errors
    assert "in the future" in ottla(*RESET, "--to-datetime", "2999-01-01T00:00Z").errors


def test_a_time_without_a_zone_is_utc_and_says_so(ottla, set_zone):
    set_zone("PST8")
    done = ottla(*RESET, "--to-datetime", "2024-01-31 12:00")
    assert ottla.kafka.committed["t", 0] == 10
    assert "read as 2024-01-31 12:00:00 UTC" in done.errors
    assert "2024-01-31T12:00:00-08:00" in done.errors


def test_a_time_that_may_be_local_skips_no_records(ottla, set_zone):
    set_zone("IST-5:30")
    done = ottla(*RESET, "--to-datetime", "2024-01-31 12:00")
    assert (done.code, ottla.kafka.committed["t", 0]) == (2, 15)
    assert "2024-01-31T12:00:00+05:30" in done.errors
    assert ottla(*RESET, "--to-datetime", "yesterday").code == 0


def test_a_misspelled_group_is_named_with_the_likely_one(ottla):
    ottla.kafka.committed = {}
    ottla.kafka.errors[ApiKey.DESCRIBE_GROUPS].append(ErrorCode.GROUP_ID_NOT_FOUND)
    done = ottla("group", "reset-offsets", "re ders", "--topic", "t", "--to-earliest", "--execute")
    assert "group 're ders' does not exist. Did you mean 'readers'?" in done.errors
    assert "Done." not in done.text
    assert done.lines[-1] == "  ottla group delete 're ders' --execute"


def test_records_are_deleted_up_to_a_time(ottla):
    def delete(before):
        return ottla("topic", "delete-records", "t", "--before", before)

    assert [delete(wrong).code for wrong in ("2999-01-01", "-5", "earliest", "10:30")] == [2] * 4
    assert delete(time_text(NOON)).lines == ["Partition 0 of t begins at offset 10."]
    assert delete("-2h").lines == ["Partition 0 of t begins at offset 20."]
