"""The indexed rules decide like a deliberately simple implementation, also after changes."""

from __future__ import annotations

from hypothesis import event, given, settings
from hypothesis import strategies as st

from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.core.security.authorization import AccessRules
from tests.support.examples import examples
from tests.support.security import simple_authorization as simple

NAMES = st.sampled_from(["*", "a", "ab", "abc", "abcd", "b", "h", "hardcode"])
PRINCIPALS = ["User:*", "User:ann", "Token:ann"]
GROUPS = ["ann", "Ann", "ops"]
NAMED = [*PRINCIPALS, "Group:ann", "Group:ops"]
ADDRESSES = ["10.0.0.1", "10.0.1.1", "10.9.0.1", "2001:db8::1", "2001:db8:1::1", "a-machine"]
HOSTS = ["*", "0.0.0.0/0", "10.0.0.0/8", "10.0.0.7/23", "10.0.0.1/32", "::/0", "2001:db8::/47"]
# Few operations in entries, so that many of them are about the operation that is asked for.
ACLS = st.builds(
    Acl,
    st.sampled_from([ResourceType.TOPIC] * 3 + [ResourceType.GROUP]),
    st.sampled_from([PatternType.LITERAL, PatternType.PREFIXED]),
    NAMES,
    st.sampled_from(NAMED),
    st.sampled_from(HOSTS + ADDRESSES) | st.just("*"),
    st.sampled_from([Operation.ALL, Operation.READ, Operation.DESCRIBE, Operation.ALTER_CONFIGS]),
    st.sampled_from([AclPermission.ALLOW] * 3 + [AclPermission.DENY]),
)


@settings(max_examples=examples(300, long=300), derandomize=True, deadline=None)
@given(
    st.lists(ACLS, min_size=2, max_size=20, unique=True),
    st.sets(st.integers(0, 19), max_size=5),
    st.sets(st.sampled_from(NAMED), max_size=1),
    st.booleans(),
    st.sampled_from(PRINCIPALS[1:]),
    st.sampled_from(ADDRESSES),
    st.sets(st.sampled_from(GROUPS)),
)
def test_all_decisions_are_those_of_the_simple_implementation(
    acls: list[Acl],
    removed: set[int],
    super_users: set[str],
    allow_if_no_acl: bool,
    principal: str,
    host: str,
    groups: set[str],
) -> None:
    rules = AccessRules(acls, super_users=super_users, allow_if_no_acl=allow_if_no_acl)
    left = [acl for index, acl in enumerate(acls) if index not in removed]
    for acl in acls:
        if acl not in left:
            rules.remove(acl)
    asked = (left, tuple(super_users), allow_if_no_acl, principal, host)
    client = rules.client(principal, host, groups)
    resource = ResourceType.TOPIC
    for operation in (Operation.READ, Operation.DESCRIBE, Operation.DESCRIBE_CONFIGS):
        expected = simple.allows_any(*asked, operation, resource, groups)
        assert client.allows_any(operation, resource) == expected
        event(f"allows_any {expected}")
        for name in ("a", "abcd", "abx", "b", "x"):
            decision = client.decide(operation, resource, name)
            expected = simple.allows(*asked, operation, resource, name, groups)
            assert decision.is_allowed == expected
            assert not expected or name.startswith(client.allowed_prefixes(resource))
            event(f"{decision.rule} {expected}")
            if decision.acl is not None:
                assert decision.acl in left
                assert decision.acl.permission is (
                    AclPermission.ALLOW if expected else AclPermission.DENY
                )
                assert simple.matches(decision.acl, name)
                assert simple.is_for(decision.acl, principal, host, groups)
                kind, _, named = decision.acl.principal.partition(":")
                assert decision.group == (named if kind == "Group" else None)


def test_no_trace_is_left_of_removed_entries() -> None:
    acl = Acl(
        ResourceType.TOPIC,
        PatternType.PREFIXED,
        "a",
        "User:ann",
        "10.0.0.0/8",
        Operation.READ,
        AclPermission.DENY,
    )
    rules, empty = AccessRules([acl], allow_if_no_acl=True), AccessRules(allow_if_no_acl=True)
    rules.remove(acl)
    assert vars(rules) == vars(empty)
