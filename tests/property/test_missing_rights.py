"""A user who lacks one right changes nothing and learns nothing, at a broker that is behind.

Every request is sent without each of its rights. A seeded generator chooses the version, whether
topics are named by id, why the user lacks the right, and what the broker has not yet learned. The
broker's parts do whatever they are asked, so only the check of rights protects them.
"""

from __future__ import annotations

import random
import re
from dataclasses import replace
from typing import Any

import pytest

from broker.api.handlers import load_all_handlers
from broker.api.network.dispatch import Dispatcher
from broker.api.security.session import Session
from ottla.core.errors import ErrorCode
from ottla.core.security.acls import (
    WILDCARD,
    Acl,
    AclPermission,
    Operation,
    PatternType,
    ResourceType,
)
from ottla.protocol.api import ApiKey
from tests.support.broker.error_codes import error_codes
from tests.support.broker.lagging_broker import CLIENT, Broker, id_paths
from tests.support.broker.willing_broker import GROUP, TOKEN, TOPIC, TRANSACTION
from tests.support.security.required_rights import (
    CASES,
    MISSING,
    Case,
    Need,
    allowed,
    allowed_all_but,
)

ARRIVALS = ("before", "after dispatch", "at catch-up", "never")
"""When the broker learns of the topic."""
SPECS = {spec.api_key: spec for spec in load_all_handlers()}
_SERVED: dict[Any, Any] = {}
NAME = repr(TOPIC)
SECRETS = {
    ResourceType.TOPIC: (NAME, "retention.ms"),
    ResourceType.GROUP: (GROUP, "Stable", "range", "uniform", "127.0.0.1", NAME, "timeout.ms"),
    ResourceType.TRANSACTIONAL_ID: (repr(TRANSACTION), "Ongoing", NAME),
    ResourceType.CLUSTER: ("'/a'", "alice", "4096", "log.retention.ms", NAME),
    ResourceType.DELEGATION_TOKEN: (TOKEN, "hmac=b'hmac'"),
    ResourceType.USER: (TOKEN, "hmac=b'hmac'"),
}
"""Texts in the broker's state. A response may have one only if the request has it too."""


def test_every_api_that_needs_a_right_is_sent() -> None:
    # Kafka receives these cases too. test_ottla_call.py checks the rights of each own call.
    sent = {case.key for case in CASES} | {ApiKey.OTTLA_CALL}
    assert sent == {key for key, spec in SPECS.items() if spec.access}


def served(case: Case) -> tuple[set[int], list[str], set[str]] | None:
    """Errors, changes and forwarded changes for a user with all rights. None: no such request."""
    key = case.key, case.version, str(case.request)
    if key not in _SERVED:
        _SERVED[key] = _serve(case)
    return _SERVED[key]


def _serve(case: Case) -> tuple[set[int], list[str], set[str]] | None:
    broker = Broker(allowed_all_but(CLIENT))
    try:
        response = broker.send(case, by_id=is_only_by_id(case))
    except Exception:
        return None
    if TOPIC in str(case.request) and TOPIC not in str(sent(case)) and not is_only_by_id(case):
        return None  # this version has the topic in another field
    return error_codes(response) - {ErrorCode.NONE}, broker.changed, broker.forwarded()


def sent(case: Case) -> Any:
    message = case.message(bytes(16))
    return type(message).decode(message.encode(case.version), case.version)


def is_only_by_id(case: Case) -> bool:
    may_have_names = case.key in (ApiKey.METADATA, ApiKey.DELETE_TOPICS)
    return bool(id_paths(case)) and not may_have_names


def in_any_version(case: Case, need: Need, rng: random.Random) -> Case:
    """The case in a version in which it means the same."""
    spec = SPECS[case.key]
    other = replace(case, version=rng.randint(spec.min_version, spec.max_version))
    is_same = served(other) == served(case)
    name = need.rights[0][2]
    has_name = is_same and (name in str(sent(other))) >= (name in str(sent(case)))
    return other if has_name or (is_same and is_only_by_id(other)) else case


def entries(need: Need, rng: random.Random) -> tuple[list[Acl], list[Acl]]:
    """Entries that take the right away, and entries that allow the rest."""
    lacking = {resource for _, resource, _ in need.rights}
    if rng.random() < 0.3:  # nothing allows it
        return [], [acl for acl in allowed_all_but(CLIENT) if acl.resource not in lacking]
    denials = []
    for acl in allowed(rng.choice([CLIENT, "User:*", "Group:team"]), *need.rights):
        acl = replace(acl, permission=AclPermission.DENY, host=rng.choice([WILDCARD, "127.0.0.1"]))
        prefix = replace(acl, pattern=PatternType.PREFIXED, name=acl.name[:3])
        forms = [acl, replace(acl, operation=Operation.ALL), replace(acl, name=WILDCARD)]
        denials.append(rng.choice(forms if acl.name == WILDCARD else [*forms, prefix]))
    return denials, allowed_all_but(CLIENT)


def text(message: Any) -> str:
    return re.sub("<memory at .*?>", "", str(message))


@pytest.mark.parametrize(("usual", "need"), MISSING)
def test_nothing_changes_and_nothing_is_revealed(
    usual: Case, need: Need, request: pytest.FixtureRequest
) -> None:
    rng = random.Random(request.node.name)
    is_forwarded = bool(served(usual)[2]) and not need.is_for_response
    if usual.key is ApiKey.STREAMS_GROUP_HEARTBEAT and not need.status:
        is_forwarded = False  # these rights belong to the coordinator's part
    is_of_topic = need.rights[0][1] is ResourceType.TOPIC
    for topic_arrives in ARRIVALS * 2 if is_of_topic else rng.sample(ARRIVALS, 2):
        case = in_any_version(usual, need, rng)
        denials, grants = entries(need, rng)
        # What the controller changes is also safe from a denial that the broker does not have yet.
        known = rng.choice(
            [denials + grants, denials + rng.sample(grants, len(grants) // 2)]
            + [allowed_all_but(CLIENT)] * is_forwarded
        )
        check(case, need, known, denials + grants, topic_arrives, rng)


def check(
    case: Case,
    need: Need,
    known: list[Acl],
    current: list[Acl],
    topic_arrives: str,
    rng: random.Random,
) -> None:
    broker = Broker(known)
    by_id = is_only_by_id(case) or (
        bool(id_paths(case)) and TOPIC in str(case.request) and rng.random() < 0.5
    )
    if topic_arrives != "before":
        broker.forget_topic()

    def catch_up() -> None:
        broker.learn_acls(current)
        if topic_arrives != "never":
            broker.learn_topic()

    def dispatch_and_learn(*arguments: Any, **named: Any) -> Any:
        exchange = dispatch(*arguments, **named)
        if topic_arrives == "after dispatch":
            broker.learn_topic()
        return exchange

    broker.on_catch_up(catch_up)
    dispatch = Dispatcher.dispatch
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Dispatcher, "dispatch", dispatch_and_learn)
        response = broker.send(case, by_id=by_id)
    story = f"version {case.version}, {by_id=}, {topic_arrives=}, {known=}: {response}"

    if not need.is_for_response:
        assert broker.forwarded() == set(), story
        assert broker.changed == [] or need.status, story
    assert broker.fake_broker.partitions[TOPIC, 0].reads == 0, story

    _, resource, name = need.rights[0]
    asked = str(case.request)
    session = Session("c-2", "CLIENTS", "127.0.0.1")
    session.authenticate(CLIENT, "PLAIN", None, groups=frozenset({"team"}))
    describe = Operation.DESCRIBE, ResourceType.TOPIC, TOPIC
    if name == TOPIC and not broker.fake_broker.services.authorizer.allows(session, *describe):
        # A name does not reveal its id, nor an id its name.
        assert (NAME if by_id else repr(broker.topic.topic_id)) not in text(response), story
    if not (need.omits_unauthorized and resource is ResourceType.CLUSTER and "authorized" in asked):
        secrets = [one for one in SECRETS[resource] if one not in asked]
        assert [one for one in secrets if one in text(response)] == [], story
    else:
        assert not re.search(r"cluster_authorized_operations=[1-9]", text(response)), story
