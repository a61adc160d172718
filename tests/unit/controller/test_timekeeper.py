"""The cluster's time, from the voters' clocks to the clock of a broker."""

import pytest

from broker.control.time_receiver import ClusterTimeReceiver
from broker.node.roles.time_file import TIME_FILE_NAME, ClusterTimeFile
from controller.active.timekeeper import Timekeeper
from controller.generated import control_pb2 as pb
from ottla.core.clock import (
    ClusterClock,
    ClusterTime,
    Jump,
    ManualClock,
    MovedClock,
    client_timestamp_ms,
    expiry_timestamp_ms,
    file_timestamp_ms,
)
from storage.vfs import OsVfs

TRUE = ManualClock().timestamp_ms()
HOUR = 3_600_000
DAY = 24 * HOUR
YEAR = 365 * DAY


def decide(keeper, now_ms, *errors_ms, voters=1, is_active=True):
    """The result has the error of the time in place of the time."""
    clocks = [TRUE + now_ms + one for one in errors_ms]
    time = keeper.on_voter_clocks(now_ms, clocks, voter_count=voters, is_active=is_active)
    return time._replace(timestamp_ms=time.timestamp_ms - TRUE - now_ms)


def restarted():
    return Timekeeper(ClusterTime(TRUE, has_majority=True))


def told(error_ms, **time):
    """A broker's clock that goes wrong after it has received the time."""
    clock = ClusterClock(ManualClock())
    clock.set_time(ClusterTime(TRUE, **time))
    clock.machine.set_wall_time(TRUE + error_ms)
    return clock


@pytest.mark.parametrize("error_ms", [YEAR, -YEAR, -TRUE])
def test_a_wrong_voter_is_overruled_even_after_a_right_one_has_stopped(error_ms):
    keeper = Timekeeper()
    assert decide(keeper, 0, error_ms, 0, 0, voters=3) == (0, True, 0, 0)
    assert decide(keeper, 9 * DAY, error_ms, 0, voters=3) == (0, True, 0, 0)


def test_only_a_majority_confirms_a_jump():
    assert decide(restarted(), 0, YEAR, YEAR, 0, voters=3) == (YEAR, True, 0, 0)
    assert decide(restarted(), 0, YEAR, YEAR, 0, voters=5) == (0, False, 0, 0)


@pytest.mark.parametrize(("jump_ms", "wait_ms"), [(3 * DAY, 3 * HOUR), (YEAR, DAY), (-YEAR, DAY)])
def test_a_single_clock_is_accepted_after_its_wait(jump_ms, wait_ms):
    keeper = restarted()
    assert decide(keeper, 0, jump_ms) == (0, False, jump_ms, wait_ms)
    assert decide(keeper, wait_ms - 1, jump_ms) == (0, False, jump_ms, 1)
    keeper = Timekeeper(keeper.time)
    assert decide(keeper, wait_ms - 1, jump_ms).wait_ms == 1
    assert decide(keeper, wait_ms, jump_ms) == (jump_ms, False, 0, 0)


def test_a_second_jump_has_its_own_wait_and_a_correction_ends_it():
    keeper = restarted()
    decide(keeper, 0, DAY)
    assert decide(keeper, HOUR - 1, YEAR).wait_ms == DAY
    assert decide(keeper, HOUR, 0) == (0, False, 0, 0)


def test_a_short_restart_needs_no_wait_but_a_racing_clock_does():
    keeper = restarted()
    for second in range(100):
        assert decide(keeper, second * 1000, (second + 1) * 60_000).timestamp_ms == 60_000


def test_a_follower_never_comes_to_believe_its_own_clock():
    keeper = restarted()
    for now_ms in (0, 9 * DAY):
        assert decide(keeper, now_ms, YEAR, voters=3, is_active=False).timestamp_ms == 0


def test_a_damaged_file_confirms_nothing(tmp_path):
    file, time = ClusterTimeFile(OsVfs(), str(tmp_path)), ClusterTime(TRUE, False, -YEAR, HOUR)
    assert file.load() is None
    file.save(time)
    assert file.load() == time
    for data in (b"\1" + (tmp_path / TIME_FILE_NAME).read_bytes()[1:], b""):
        (tmp_path / TIME_FILE_NAME).write_bytes(data)
        assert decide(Timekeeper(file.load()), 0, 0).wait_ms == DAY


def test_nothing_expires_before_a_controller_has_responded():
    assert expiry_timestamp_ms(ClusterClock(ManualClock())) == 0


@pytest.mark.parametrize("error_ms", [YEAR, -YEAR])
def test_a_broker_that_is_cut_off_counts_on(error_ms):
    clock = told(error_ms, has_majority=True)
    clock.machine.advance(DAY)
    times = {clock.timestamp_ms(), expiry_timestamp_ms(clock), client_timestamp_ms(clock)}
    assert times == {TRUE + DAY}


@pytest.mark.parametrize("error_ms", [YEAR, -YEAR])
def test_of_two_clocks_the_earlier_deletes_and_the_later_stamps(error_ms):
    clock = told(error_ms)
    assert [expiry_timestamp_ms(clock), clock.timestamp_ms()] == sorted([TRUE, TRUE + error_ms])


def test_a_broker_that_may_have_slept_stamps_by_its_clock_until_it_is_contradicted():
    clock = told(DAY, has_majority=True)
    clock.set_time(ClusterTime(TRUE, has_majority=True))  # sent before the sleep
    assert (clock.timestamp_ms(), expiry_timestamp_ms(clock)) == (TRUE + DAY, TRUE)
    clock.machine.advance(1_000)
    clock.set_time(ClusterTime(TRUE + 1_000, has_majority=True))
    assert clock.timestamp_ms() == TRUE + 1_000


def test_the_files_of_a_machine_that_is_behind_do_not_look_old():
    assert file_timestamp_ms(told(-YEAR), TRUE - YEAR - HOUR) == TRUE - HOUR


def test_the_jumps_of_a_test_need_no_confirmation():
    clock = MovedClock(told(YEAR))
    clock.set_jumps([Jump(TRUE, DAY)])
    assert expiry_timestamp_ms(clock) == TRUE + DAY


def test_a_broker_names_a_controller_whose_clock_differs():
    receiver = ClusterTimeReceiver(1, ManualClock())
    time = pb.ClusterTime(timestamp_ms=TRUE, has_majority=True, voter_offsets_ms={7: -YEAR})
    receiver.receive(pb.SessionResponse(time=time))
    (problem,) = receiver.problems()
    assert problem.cause == "the clock of node 7 is 365 days behind the cluster's time"
