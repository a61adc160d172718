from __future__ import annotations

import json

import pytest

from tests.chaos.checker import Kind
from tests.chaos.report import Result, summary
from tests.chaos.responses.checker import check_responses
from tests.chaos.responses.history import (
    Api,
    Append,
    Lifetime,
    OffsetCommit,
    ProbeHistory,
    Response,
)

PLACE, OTHER, GROUP, TOPIC = ("orders", 0), ("orders", 1), ("group", 0), ("fresh", 0)


def history_with(*responses: Response) -> ProbeHistory:
    """Everything changes at the times 10 and 20."""
    return ProbeHistory(
        (1, 2, 3),
        appends=[Append(PLACE, 8, 20.0), Append(PLACE, 5, 10.0)],
        commits=[OffsetCommit("group", 2, 19.0, 20.0), OffsetCommit("group", 1, 9.0, 10.0)],
        topics={"fresh": Lifetime(10.0, deletion_began_at=20.0)},
        responses=list(responses),
    )


def kinds(history: ProbeHistory) -> list[Kind]:
    return [violation.kind for violation in check_responses(history)[1]]


@pytest.mark.parametrize(
    ("response", "kind"),
    [
        (Response(Api.LIST_OFFSETS, 1, PLACE, 21.0, 22.0, 7), Kind.STALE_END),
        (Response(Api.FETCH, 1, PLACE, 21.0, 22.0, 8, is_missing=True), Kind.OUT_OF_RANGE),
        (Response(Api.OFFSET_FETCH, 1, GROUP, 21.0, 22.0, 1), Kind.STALE_COMMIT),
        (Response(Api.OFFSET_FETCH, 1, GROUP, 11.0, 12.0, is_missing=True), Kind.STALE_COMMIT),
        (Response(Api.METADATA, 1, TOPIC, 11.0, 12.0, is_missing=True), Kind.UNKNOWN_TOPIC),
    ],
)
def test_a_response_must_not_contradict_an_earlier_acknowledgement(
    response: Response, kind: Kind
) -> None:
    assert kinds(history_with(response)) == [kind]


def test_current_responses_are_no_violation() -> None:
    assert not kinds(
        history_with(
            Response(Api.LIST_OFFSETS, 1, PLACE, 21.0, 22.0, 8),
            Response(Api.LIST_OFFSETS, 1, OTHER, 21.0, 22.0, 0),
            Response(Api.FETCH, 1, PLACE, 21.0, 22.0, 8),
            Response(Api.OFFSET_FETCH, 1, GROUP, 21.0, 22.0, 2),
            Response(Api.METADATA, 1, TOPIC, 11.0, 12.0),
        )
    )


def test_an_acknowledgement_after_the_request_began_contradicts_nothing() -> None:
    assert not kinds(
        history_with(
            Response(Api.LIST_OFFSETS, 1, PLACE, 19.0, 30.0, 5),
            Response(Api.FETCH, 1, PLACE, 19.0, 30.0, 8, is_missing=True),
            Response(Api.OFFSET_FETCH, 1, GROUP, 19.5, 30.0, 1),
            Response(Api.OFFSET_FETCH, 1, GROUP, 9.5, 30.0, is_missing=True),
            Response(Api.METADATA, 1, TOPIC, 9.0, 12.0, is_missing=True),
        )
    )


def test_a_topic_may_be_unknown_once_its_deletion_has_begun() -> None:
    assert not kinds(history_with(Response(Api.METADATA, 1, TOPIC, 19.0, 21.0, is_missing=True)))


def test_a_failed_commit_may_take_effect_late_and_replaces_nothing_for_certain() -> None:
    history = history_with(
        Response(Api.OFFSET_FETCH, 1, GROUP, 30.0, 31.0, 3),
        Response(Api.OFFSET_FETCH, 1, GROUP, 30.0, 31.0, 2),
    )
    history.commits += [OffsetCommit("group", 3, 5.0), OffsetCommit("group", 4, 25.0)]
    assert not kinds(history)


def test_commits_that_overlap_may_take_effect_in_either_order() -> None:
    history = history_with(
        Response(Api.OFFSET_FETCH, 1, GROUP, 30.0, 31.0, 2),
        Response(Api.OFFSET_FETCH, 1, GROUP, 30.0, 31.0, 3),
    )
    history.commits.append(OffsetCommit("group", 3, 19.5, 21.0))
    assert not kinds(history)


@pytest.mark.parametrize(
    ("refusals", "is_excused"),
    [
        ([(2, 30.0), (3, 31.5)], True),
        ([(1, 30.0), (2, 30.0)], False),
        ([(2, 30.0), (3, 25.0)], False),
    ],
)
def test_a_broker_is_excused_only_while_all_other_ports_refuse(
    refusals: list[tuple[int, float]], is_excused: bool
) -> None:
    history = history_with(Response(Api.LIST_OFFSETS, 1, PLACE, 30.0, 31.0, 5))
    history.refusals = refusals
    counts, violations = check_responses(history)
    assert (counts.excused, len(violations)) == ((1, 0) if is_excused else (0, 1))


def test_the_report_counts_the_checked_responses() -> None:
    counts, _ = check_responses(history_with(*[Response(Api.FETCH, 1, PLACE, 1.0, 2.0)] * 2))
    result = Result(1, 60.0, "loopback", responses=counts)
    assert "2 responses checked: 0 of ListOffsets, 2 of Fetch" in summary(result)
    assert json.loads(json.dumps(result.as_json()))["responses"]["checked"]["Fetch"] == 2
