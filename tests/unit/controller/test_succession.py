from __future__ import annotations

import pytest

from controller.active.succession import (
    HAND_BACK_WINDOW_MS,
    HANDOVER_BACKOFF_MS_MAX,
    HANDOVER_BACKOFF_RESET_MS,
    REPEATED_SEARCH_WINDOW_MS,
    SEARCHING_BROKERS_MAX,
    BrokersSeekingController,
    SuccessorChooser,
)
from controller.quorum.messages import AppendEntriesResponse, decode_message, encode_message
from controller.quorum.search_reports import REPORT_AGE_MS_MAX, SearchingBrokerReports

PATIENCE_MS = 1_500
RESPONSE = AppendEntriesResponse(1, next_index=2, success=True)


def successor_id(
    succession: SuccessorChooser,
    reports: dict[int, set[int]],
    now_ms: int = 0,
    *,
    heard: tuple[int, ...] = (1,),
    leased: tuple[int, ...] = (1, 2, 3),
    is_fencing_due: bool = True,
) -> int | None:
    found = succession.choose(
        reports, now_ms, heard=set(heard), leased=set(leased), is_fencing_due=is_fencing_due
    )
    return None if found is None else found.voter_id


@pytest.mark.parametrize(
    ("reports", "heard", "expected"),
    [
        ({2: {2, 3}}, (1,), 2),
        ({2: {2, 3}, 3: {2, 3, 4}}, (1,), 3),
        ({2: {2}}, (), 2),
        ({2: {2}}, (1, 3), None),
        ({2: {2}}, (1,), 2),
        ({2: {2}, 3: {3}}, (1, 4), None),
        ({2: set()}, (), None),
        ({2: {1, 2, 3}}, (1, 2), None),
        ({}, (), None),
    ],
)
def test_a_successor_reaches_at_least_as_many_lost_brokers_as_the_controller_hears(
    reports: dict[int, set[int]], heard: tuple[int, ...], expected: int | None
) -> None:
    assert successor_id(SuccessorChooser(PATIENCE_MS), reports, heard=heard) == expected


def test_brokers_that_are_slow_but_keep_their_leases_cause_no_handover() -> None:
    succession = SuccessorChooser(PATIENCE_MS)
    for now_ms in range(0, 60_000, 50):
        assert successor_id(succession, {2: {2, 3}}, now_ms, is_fencing_due=False) is None


def test_fenced_brokers_cause_a_handover_once_they_have_had_time_to_connect() -> None:
    succession = SuccessorChooser(PATIENCE_MS)
    chosen = [
        successor_id(succession, {2: {2, 3}}, now_ms, leased=(1,), is_fencing_due=False)
        for now_ms in (0, PATIENCE_MS - 1, PATIENCE_MS)
    ]
    assert chosen == [None, None, 2]


def test_handovers_back_off_and_are_prompt_again_after_a_quiet_time() -> None:
    succession = SuccessorChooser(PATIENCE_MS)

    def handover_seconds(first: int, end: int) -> list[int]:
        return [s for s in range(first, end) if successor_id(succession, {2: {2, 3}}, 1000 * s)]

    assert handover_seconds(0, 200) == [0, 2, 6, 14, 30, 62, 126, 190]
    later = 190 + (HANDOVER_BACKOFF_MS_MAX + HANDOVER_BACKOFF_RESET_MS) // 1000
    assert handover_seconds(later, later + 3) == [later, later + 2]


TIE = {2: {2}}


def test_a_controller_that_is_handed_back_the_leadership_stays_until_the_tie_has_ended() -> None:
    succession = SuccessorChooser(PATIENCE_MS)
    assert successor_id(succession, TIE) == 2
    succession.on_active(5_000, was_asked_to_lead=True)
    hour_ms = 3_600_000
    assert not any(successor_id(succession, TIE, ms) for ms in range(5_000, hour_ms, 1_000))
    assert successor_id(succession, {2: {2, 3}}, hour_ms) == 2
    assert successor_id(succession, TIE, hour_ms + 2 * HANDOVER_BACKOFF_RESET_MS) == 2


@pytest.mark.parametrize(
    ("now_ms", "was_asked_to_lead"), [(5_000, False), (HAND_BACK_WINDOW_MS, True)]
)
def test_a_tie_causes_another_handover_after_an_election_or_a_long_time(
    now_ms: int, was_asked_to_lead: bool
) -> None:
    succession = SuccessorChooser(PATIENCE_MS)
    assert successor_id(succession, TIE) == 2
    succession.on_active(now_ms, was_asked_to_lead=was_asked_to_lead)
    assert successor_id(succession, TIE, now_ms) == 2


def test_another_voter_is_asked_after_one_did_not_take_over() -> None:
    succession, reports = SuccessorChooser(PATIENCE_MS), {2: {2, 3}, 3: {2, 3}}
    assert successor_id(succession, reports) == 2
    succession.on_failed(2)
    assert successor_id(succession, reports, 2_000) == 3


def test_a_broker_searches_only_while_it_repeats_its_request() -> None:
    searches = BrokersSeekingController()
    searches.note(1, 0)
    searches.note(2, 0)
    searches.note(2, 100)
    assert searches.broker_ids(100) == {2}
    searches.note(1, REPEATED_SEARCH_WINDOW_MS)
    assert searches.broker_ids(100 + REPEATED_SEARCH_WINDOW_MS) == set()


def test_the_number_of_searches_is_bounded() -> None:
    searches = BrokersSeekingController()
    for broker_id in [*range(2 * SEARCHING_BROKERS_MAX)] * 2:
        searches.note(broker_id, 0)
    assert len(searches.broker_ids(0)) == SEARCHING_BROKERS_MAX


def test_a_report_travels_with_a_response_and_expires_at_both_ends() -> None:
    follower, leader = SearchingBrokerReports(), SearchingBrokerReports()
    follower.report(frozenset({2, 3}), 0)
    leader.on_received(2, decode_message(encode_message(follower.attach_report(RESPONSE, 0))), 0)
    assert leader.follower_reports(0) == {2: {2, 3}}
    assert leader.follower_reports(REPORT_AGE_MS_MAX) == {}
    assert follower.attach_report(RESPONSE, REPORT_AGE_MS_MAX) == RESPONSE
    leader.on_received(2, RESPONSE, 1)
    assert leader.follower_reports(1) == {}
