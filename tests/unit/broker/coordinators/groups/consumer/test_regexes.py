"""Subscriptions by regular expression: RE2's syntax, whole names, and whose rights apply."""

from __future__ import annotations

from collections.abc import Container
from dataclasses import replace
from typing import Any

import pytest

from broker.coordinators.groups.consumer.step import (
    REGEX_LENGTH_MAX,
    check_regex,
    matching_topics,
)
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.coordinators.consumer_driver import ConsumerDriver
from tests.support.coordinators.group_driver import SETTINGS


@pytest.mark.parametrize("regex", ["(", "a(?=b)", r"(a)\1", "a" * (REGEX_LENGTH_MAX + 1)])
def test_what_cannot_be_matched_in_linear_time_is_refused(regex: str) -> None:
    with pytest.raises(ProtocolError) as raised:
        check_regex(regex)
    assert raised.value.code is ErrorCode.INVALID_REGULAR_EXPRESSION


def test_whole_names_are_matched_be_they_internal_or_not() -> None:
    names = ["orders", "orders-eu", "reorders", "__consumer_offsets"]
    assert matching_topics("orders.*", names) == ("orders", "orders-eu")
    assert matching_topics(".*s", names) == ("__consumer_offsets", "orders", "reorders")


def join(driver: ConsumerDriver, member_id: str, hidden: Container[str] = ()) -> Any:
    ticket = driver.consumer_beat(member_id, 0, topics=None, regex="t.*", hidden=hidden)
    return driver.response(ticket)


def test_a_joining_member_with_fewer_rights_takes_no_topic_from_the_others() -> None:
    driver = ConsumerDriver()
    join(driver, "a")
    join(driver, "b", hidden={"t"})
    assert len(driver.consumers.targets["a"]) == 3


def test_the_rights_of_a_member_that_has_left_do_not_limit_the_next_one() -> None:
    driver = ConsumerDriver()
    assert not join(driver, "a", hidden={"t"}).assignment
    driver.consumer_beat("a", -1)
    assert len(join(driver, "b").assignment) == 6


def test_expressions_follow_the_rights_of_the_next_heartbeat_after_the_refresh_interval() -> None:
    driver = ConsumerDriver(replace(SETTINGS, consumer_regex_refresh_interval_ms=10_000))
    join(driver, "a", hidden={"t"})
    driver.advance(9_999)
    member_epoch = join(driver, "b").member_epoch
    assert driver.response(driver.consumer_beat("b", member_epoch)).assignment is None
    driver.advance(1)
    assert len(driver.response(driver.consumer_beat("b", member_epoch)).assignment) == 3


def test_a_heartbeat_that_repeats_its_expression_receives_the_assignment_again() -> None:
    driver = ConsumerDriver()
    joined = join(driver, "a")
    full = driver.consumer_beat("a", joined.member_epoch, joined.assignment, regex="t.*")
    assert driver.response(full).assignment == joined.assignment
