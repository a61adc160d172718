"""Cached Metadata responses on a broker with access control."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from broker.api.handlers import metadata
from broker.api.security.authorizer import AclAuthorizer
from broker.api.security.session import Session
from broker.control.metadata_cache import MetadataCache
from controller.metadata.state import Account, AclAdded, AclRemoved, Record
from ottla.core.errors import ErrorCode
from ottla.core.security.acls import (
    CLUSTER_NAME,
    Acl,
    AclPermission,
    Operation,
    PatternType,
    ResourceType,
)
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.metadata_request import MetadataRequest, MetadataRequestTopic
from tests.support.broker.dispatched import ask
from tests.support.broker.fake_broker import FakeBroker

TOPICS = ["a-1", "a-2", "b-1"]
ALL_TOPICS = MetadataRequest(None)


def allow(principal: str, prefix: str, **fields: Any) -> Acl:
    pattern, operation = PatternType.PREFIXED, Operation.READ
    acl = Acl(ResourceType.TOPIC, pattern, prefix, principal, "*", operation, AclPermission.ALLOW)
    return replace(acl, **fields)


def client(name: str, host: str = "10.0.0.1", groups: tuple[str, ...] = ()) -> Session:
    session = Session("c-1", "CLIENTS", host)
    session.authenticate(f"User:{name}", "PLAIN", None, groups=frozenset(groups))
    return session


class SecureBroker:
    """A broker whose rights change without a new metadata offset, as within a large change."""

    def __init__(self) -> None:
        self.fake_broker, self._rights = FakeBroker(), MetadataCache()
        self.services = self.fake_broker.services
        self.services.authorizer = AclAuthorizer(self._rights, super_users=["Group:admins"])
        for name in TOPICS:
            self.fake_broker.add_topic(name)

    def apply(self, *changes: Acl | Record) -> None:
        records = [AclAdded(change) if isinstance(change, Acl) else change for change in changes]
        self._rights.apply(records, self._rights.offset + 1, 1)

    def ask(self, session: Session, request: MetadataRequest = ALL_TOPICS) -> Any:
        return ask(self.services, ApiKey.METADATA, 10, request, session=session)

    def listed(self, session: Session) -> list[str]:
        return [topic.name for topic in self.ask(session).topics]


@pytest.fixture
def broker() -> SecureBroker:
    return SecureBroker()


def count_calls(monkeypatch: pytest.MonkeyPatch, owner: object, name: str) -> list[Any]:
    calls, original = [], getattr(owner, name)
    monkeypatch.setattr(owner, name, lambda *args: calls.append(args) or original(*args))
    return calls


@pytest.mark.parametrize(("groups", "expected"), [(("admins",), TOPICS), ((), ["a-1", "a-2"])])
def test_a_repeated_request_for_all_topics_does_no_work_for_each_topic(
    broker, monkeypatch, groups, expected
):
    broker.apply(allow("User:ann", "a-"))
    assert broker.listed(client("ann", groups=groups)) == expected
    built = count_calls(monkeypatch, metadata, "_topic_entry")
    checked = count_calls(monkeypatch, AclAuthorizer, "allows")
    for host in ("10.0.0.1", "10.0.0.2"):
        assert broker.listed(client("ann", host, groups)) == expected
    assert (built, checked) == ([], [])


@pytest.mark.parametrize("topics", [None, [MetadataRequestTopic(name="b-1")]])
def test_users_who_may_see_the_same_topics_share_one_response(broker, monkeypatch, topics):
    broker.apply(allow("User:ann", "b-"), allow("User:bob", "b"))
    built = count_calls(monkeypatch, metadata, "_topic_entry")
    for name in ("ann", "bob"):
        assert [t.name for t in broker.ask(client(name), MetadataRequest(topics)).topics] == ["b-1"]
    assert len(built) == 1


def test_each_client_sees_only_the_topics_of_its_user_groups_and_host(broker):
    denial = {"operation": Operation.ALL, "permission": AclPermission.DENY}
    broker.apply(
        allow("User:ann", "a-"),
        allow("User:ann", "a-2", host="10.9.0.0/16", **denial),
        allow("Group:staff", "b-"),
    )
    for _ in range(2):
        assert broker.listed(client("root", groups=("admins",))) == TOPICS
        assert broker.listed(client("root")) == []
        assert broker.listed(client("ann")) == ["a-1", "a-2"]
        assert broker.listed(client("ann", "10.9.0.1")) == ["a-1"]
        assert broker.listed(client("ann", groups=("staff",))) == TOPICS
        assert broker.listed(client("bob", groups=("staff",))) == ["b-1"]


def test_a_changed_right_or_topic_counts_at_the_next_request(broker):
    ann = client("ann")
    for change, expected in [
        (allow("User:ann", "a-1"), ["a-1"]),
        (allow("User:ann", "b-"), ["a-1", "b-1"]),
        (AclRemoved(allow("User:ann", "a-1")), ["b-1"]),
        (Account("User:ann", groups=("admins",)), TOPICS),
        (Account("User:ann"), ["b-1"]),
    ]:
        broker.apply(change)
        assert broker.listed(ann) == expected
    broker.fake_broker.add_topic("b-2")
    broker.fake_broker.metadata.offset += 1
    assert broker.listed(ann) == ["b-1", "b-2"]


def test_users_who_see_the_same_topics_each_get_their_own_operations(broker):
    on_cluster = {"resource": ResourceType.CLUSTER, "operation": Operation.DESCRIBE}
    broker.apply(
        *(allow(user, "b-") for user in ("User:ann", "User:cem")),
        allow("User:bob", "b-", operation=Operation.WRITE),
        allow("User:cem", CLUSTER_NAME, pattern=PatternType.LITERAL, **on_cluster),
    )
    request = MetadataRequest(
        None, include_cluster_authorized_operations=True, include_topic_authorized_operations=True
    )
    describe, read, write = (1 << Operation[name] for name in ("DESCRIBE", "READ", "WRITE"))
    for name, on_topic, on_all in 2 * [
        ("ann", read, 0),
        ("bob", write, 0),
        ("cem", read, describe),
    ]:
        response = broker.ask(client(name), request)
        assert response.topics[0].topic_authorized_operations == on_topic | describe
        assert response.cluster_authorized_operations == on_all


def test_every_refusal_is_counted_although_another_user_has_a_cached_response(broker):
    broker.apply(allow("User:ann", "a-"))
    request = MetadataRequest([MetadataRequestTopic(name="a-1")])
    refused = ErrorCode.TOPIC_AUTHORIZATION_FAILED
    for name, code in 2 * [("ann", ErrorCode.NONE), ("bob", refused)]:
        assert broker.ask(client(name), request).topics[0].error_code == code
    assert broker.services.errors.counts[ApiKey.METADATA, refused] == 2


@pytest.mark.parametrize("step", ["sorted_with_pauses", "_topic_entry"])
def test_a_right_gained_during_a_request_shows_nothing_to_other_users(broker, monkeypatch, step):
    broker.apply(allow("Group:staff", "a-"))
    original = getattr(metadata, step)

    def promote_ann(*args: Any) -> Any:
        monkeypatch.undo()
        broker.apply(Account("User:ann", groups=("admins",)))
        return original(*args)

    monkeypatch.setattr(metadata, step, promote_ann)
    broker.listed(client("ann", groups=("staff",)))
    assert broker.listed(client("bob", groups=("staff",))) == ["a-1", "a-2"]
