"""The newcomer yields, and a quorum must know a broker's data (tests/SAFETY.md, rules 23, 24)."""

import contextlib

import pytest

from controller.active.registrations import (
    REMEMBERED_REFUSALS_MAX,
    REPORT_REFUSAL_AFTER_MS,
    REPORT_REFUSAL_FOR_MS,
    RefusedRegistrations,
    check_id_is_free,
    check_logs_match_metadata,
)
from controller.generated import metadata_pb2 as pb
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.controller.cluster_states import Cluster

OWN, OTHER = bytes([1] * 16), bytes([9] * 16)


def registration(directory=OWN, port=19092, mark=None, incarnation=b"n" * 16):
    return pb.RegisterBroker(
        broker_id=1,
        incarnation_id=incarnation,
        internal_host="127.0.0.1",
        internal_port=port,
        directories=[pb.DirectoryReport(directory_id=directory, broker_epoch=mark)],
    )


def refused_if(is_refused, message):
    return pytest.raises(ProtocolError, match=message) if is_refused else contextlib.nullcontext()


@pytest.mark.parametrize(
    ("command", "fenced", "has_session", "was_heard", "is_refused"),
    [
        pytest.param(registration(OTHER, 1), False, True, True, True, id="copied settings"),
        pytest.param(registration(), False, True, True, True, id="cloned machine"),
        pytest.param(registration(OTHER), True, True, True, True, id="the first one is starting"),
        pytest.param(registration(OTHER), False, False, False, True, id="controller failover"),
        pytest.param(registration(port=1), False, False, False, True, id="clone at a failover"),
        pytest.param(registration(), False, False, False, False, id="quick restart"),
        pytest.param(registration(OTHER, 1), True, False, False, False, id="replaced machine"),
        pytest.param(registration(OTHER), True, True, False, False, id="silent machine"),
    ],
)
def test_only_a_dead_incarnation_is_replaced(command, fenced, has_session, was_heard, is_refused):
    cluster = Cluster(1)
    if fenced:
        cluster.fence(1)
    with refused_if(is_refused, "broker 1 runs at 127.0.0.1:19092, and a second process"):
        check_id_is_free(cluster.state, command, has_session=has_session, was_heard=was_heard)


@pytest.mark.parametrize(
    ("brokers", "command", "topics", "fault"),
    [
        pytest.param(0, registration(mark=1), "lost", "know neither", id="new quorum"),
        pytest.param(1, registration(OTHER, mark=1), "lost", "know neither", id="mounted later"),
        pytest.param(1, registration(mark=500), "known", "old copy", id="restored quorum"),
        pytest.param(0, registration(mark=500), "none", None, id="nothing to lose"),
        pytest.param(1, registration(mark=2), "lost", None, id="all topics were deleted"),
        pytest.param(1, registration(OTHER, mark=1), "known", None, id="the old disk returns"),
    ],
)
def test_a_quorum_must_know_the_directories_or_the_topics(brokers, command, topics, fault):
    cluster = Cluster(brokers)
    topic_ids = {"none": [], "lost": [b"t" * 16]}.get(topics)
    if topic_ids is None:
        topic_ids = [cluster.topic("t", [1]).topic_id]
    with refused_if(fault, fault):
        check_logs_match_metadata(cluster.state, cluster.index, command, topic_ids)


def test_a_refusal_is_reported_if_it_lasts_and_for_a_limited_time():
    refused = RefusedRegistrations()
    error = ProtocolError(ErrorCode.DUPLICATE_BROKER_REGISTRATION, "twice")
    refused.note(registration(), error, 0)
    assert refused.problems(0) == []
    refused.note(registration(), error, REPORT_REFUSAL_AFTER_MS)
    assert [problem.cause for problem in refused.problems(REPORT_REFUSAL_AFTER_MS)] == ["twice"]
    assert refused.problems(REPORT_REFUSAL_AFTER_MS + REPORT_REFUSAL_FOR_MS) == []
    for number in range(REMEMBERED_REFUSALS_MAX):
        refused.note(registration(incarnation=bytes([number] * 16)), error, REPORT_REFUSAL_AFTER_MS)
    assert refused.problems(REPORT_REFUSAL_AFTER_MS) == []
