"""The authorizer follows the metadata, and remembers no decision longer than it is right."""

from __future__ import annotations

import gc
from dataclasses import replace

import pytest

from broker.api.security import authorizer as module
from broker.api.security.access import Operation, ResourceType
from broker.api.security.authorizer import AclAuthorizer, AllowAll, authorized_operations
from broker.api.security.session import Session
from broker.control.metadata_cache import MetadataCache
from controller.metadata.state import Account, AclAdded, AclRemoved, ClusterState, Record
from ottla.core.security.acls import CLUSTER_NAME, Acl, AclPermission, PatternType
from ottla.core.security.authorization import Decision, Rule

ORDERS = Acl(
    ResourceType.TOPIC,
    PatternType.LITERAL,
    "orders",
    "User:ann",
    "*",
    Operation.READ,
    AclPermission.ALLOW,
)
DENIED = replace(ORDERS, permission=AclPermission.DENY)
TO_STAFF = replace(ORDERS, principal="Group:staff")


def session(principal: str = "User:ann", host: str = "10.0.0.1", groups=()) -> Session:
    found = Session("c-1", "CLIENTS", host)
    found.authenticate(principal, "PLAIN", None, groups=frozenset(groups))
    return found


class AuthorizingBroker:
    def __init__(self) -> None:
        self.cache = MetadataCache()
        self.authorizer = AclAuthorizer(self.cache)

    def apply(self, *records: Record) -> None:
        self.cache.apply(records, self.cache.offset + 1, 1)

    def may_read(self, client: Session, name: str = "orders") -> bool:
        return self.authorizer.allows(client, Operation.READ, ResourceType.TOPIC, name)

    def may_read_any(self, client: Session) -> bool:
        return self.authorizer.allows_any(client, Operation.READ, ResourceType.TOPIC)


@pytest.fixture
def broker() -> AuthorizingBroker:
    return AuthorizingBroker()


def test_tokens_of_one_user_share_no_decisions_if_their_groups_differ(broker):
    broker.apply(AclAdded(TO_STAFF), AclAdded(replace(DENIED, principal="Group:interns")))
    sessions = [session(groups=one) for one in (["staff"], [], ["staff", "interns"], ["Staff"])]
    for ask in (broker.may_read, broker.may_read_any):
        assert [ask(one) for one in sessions] == [True, False, False, False]
    assert not broker.may_read(session("User:staff"))


def test_a_new_token_replaces_the_groups_of_a_connection(broker):
    broker.apply(AclAdded(TO_STAFF))
    ann = session()
    for groups in (["staff"], [], ["staff"], ["other"]):
        ann.authenticate("User:ann", "OAUTHBEARER", None, groups=frozenset(groups))
        assert broker.may_read(ann) == ("staff" in groups)


@pytest.mark.parametrize("by_snapshot", [False, True])
def test_assigned_groups_count_at_once_together_with_those_of_the_token(broker, by_snapshot):
    broker.apply(AclAdded(TO_STAFF), AclAdded(replace(DENIED, principal="Group:interns")))
    plain, with_token = session(), session(groups=["staff"])
    for groups, expected in [
        (["staff"], [True, True]),
        (["interns"], [False, False]),
        ([], [False, True]),
    ]:
        account = Account("User:ann", frozenset(groups))
        if by_snapshot:
            state = broker.cache.state.copy()
            state.replay(account)
            broker.cache.install(state, broker.cache.offset + 1, 1)
        else:
            broker.apply(account)
        assert [broker.may_read(plain), broker.may_read(with_token)] == expected


def test_a_group_can_be_a_super_user_from_the_start(broker):
    broker.apply(Account("User:ann", frozenset({"ops"})), AclAdded(DENIED))
    authorizer = AclAuthorizer(broker.cache, super_users=["Group:ops"])
    asked = (Operation.READ, ResourceType.TOPIC, "orders")
    assert authorizer.decide(session(), *asked) == Decision(True, Rule.SUPER_USER, group="ops")
    assert not authorizer.allows(session("User:ops"), *asked)


def test_every_change_of_the_entries_counts_at_once(broker: AuthorizingBroker) -> None:
    ann = session()
    for records, allowed in [
        ((), False),
        ((AclAdded(ORDERS),), True),
        ((AclAdded(DENIED),), False),
        ((AclRemoved(DENIED),), True),
        ((AclRemoved(ORDERS), AclAdded(ORDERS), AclRemoved(ORDERS)), False),
        ((AclAdded(ORDERS),), True),
    ]:
        broker.apply(*records)
        assert broker.may_read(ann) == allowed
        assert broker.may_read_any(ann) == allowed
    decision = broker.authorizer.decide(ann, Operation.READ, ResourceType.TOPIC, "orders")
    assert decision == Decision(True, Rule.ENTRY, ORDERS)


def test_a_snapshot_replaces_all_entries(broker: AuthorizingBroker) -> None:
    ann = session()
    broker.apply(AclAdded(ORDERS))
    assert broker.may_read(ann)
    state = ClusterState()
    state.replay(AclAdded(replace(ORDERS, name="bills")))
    broker.cache.install(state, 10, 1)
    assert not broker.may_read(ann)
    assert broker.may_read(ann, "bills")
    broker.apply(AclRemoved(replace(ORDERS, name="bills")))
    assert not broker.may_read(ann, "bills")


def test_entries_that_were_there_before_the_authorizer_count() -> None:
    cache = MetadataCache()
    cache.apply([AclAdded(ORDERS)], 1, 1)
    authorizer = AclAuthorizer(cache)
    assert authorizer.allows(session(), Operation.READ, ResourceType.TOPIC, "orders")


def test_a_session_with_another_principal_has_its_rights(broker: AuthorizingBroker) -> None:
    broker.apply(AclAdded(ORDERS))
    client = session()
    assert broker.may_read(client)
    client.authenticate("User:bob", "PLAIN", None)
    assert not broker.may_read(client)


def test_decisions_depend_on_the_address(broker: AuthorizingBroker) -> None:
    broker.apply(AclAdded(replace(ORDERS, host="10.0.0.0/24")))
    assert broker.may_read(session())
    assert not broker.may_read(session(host="10.0.1.1"))


def test_the_number_of_remembered_decisions_is_limited(
    broker: AuthorizingBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "DECISIONS_MAX", 10)
    broker.apply(AclAdded(replace(ORDERS, name="*", operation=Operation.WRITE)))
    clients = [session(host=f"10.0.0.{index}") for index in range(3)]
    for index in range(40):
        broker.may_read(clients[index % 3], f"topic-{index}")
        assert sum(map(remembered, clients)) <= 10
    before = remembered(clients[0])
    broker.may_read(clients[0], "x" * 256)
    assert remembered(clients[0]) == before


def remembered(client: Session) -> int:
    """How many decisions about a client are remembered."""
    rights = client.rights
    names = () if rights is None else (*rights.allowed.values(), *rights.denied.values())
    return sum(map(len, names))


def test_closed_connections_leave_nothing_behind(broker: AuthorizingBroker) -> None:
    client = session()
    broker.may_read(client)
    assert len(broker.authorizer._rights) == 1
    del client
    gc.collect()
    assert len(broker.authorizer._rights) == 0


def test_super_users_and_resources_without_entries() -> None:
    authorizer = AclAuthorizer(MetadataCache(), super_users=["User:root"], allow_if_no_acl=False)
    alter = (Operation.ALTER, ResourceType.CLUSTER, CLUSTER_NAME)
    assert authorizer.allows(session("User:root"), *alter)
    assert not authorizer.allows(session(), *alter)
    assert AclAuthorizer(MetadataCache(), allow_if_no_acl=True).allows(session(), *alter)


def test_authorized_operations_are_those_that_entries_allow(broker: AuthorizingBroker) -> None:
    broker.apply(AclAdded(ORDERS))
    found = authorized_operations(broker.authorizer, session(), ResourceType.TOPIC, "orders")
    assert found == 1 << Operation.READ | 1 << Operation.DESCRIBE


def test_without_an_authorizer_everything_is_allowed() -> None:
    asked = (session(), Operation.READ, ResourceType.TOPIC, "orders")
    assert AllowAll().decide(*asked) == Decision(True, Rule.NO_AUTHORIZER)


def test_names_outside_the_patterns_of_a_user_take_no_space_in_the_cache(broker):
    broker.apply(AclAdded(replace(ORDERS, pattern=PatternType.PREFIXED, name="ann-")))
    ann = session()
    assert not any(broker.may_read(ann, f"bob-{number}") for number in range(100))
    assert not any(ann.rights.denied.values())
    broker.apply(AclAdded(replace(ORDERS, name="bob-1")))
    assert [broker.may_read(ann, name) for name in ("ann-1", "bob-1", "bob-10")] == [1, 1, 0]
