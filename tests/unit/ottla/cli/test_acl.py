from __future__ import annotations

import shlex
from types import SimpleNamespace
from typing import Any

import pytest

from ottla.client.admin import Admin
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.acl_words import entries, never_matches, parse_resource
from ottla.core.security.acls import AclPermission
from ottla.protocol.api import ApiKey
from tests.support.client.access_kafka import AccessKafka
from tests.support.client.command_line import CommandLine


@pytest.fixture
def kafka() -> AccessKafka:
    return AccessKafka()


@pytest.fixture
def settings(monkeypatch: pytest.MonkeyPatch) -> dict[str, str]:
    """The settings that the brokers report."""
    found: dict[str, str] = {}

    def describe(*_: Any) -> list[Any]:
        return [SimpleNamespace(name=name, value=value) for name, value in found.items()]

    monkeypatch.setattr(Admin, "describe_configs", describe)
    return found


@pytest.fixture
def accounts(monkeypatch):
    """What the cluster knows of users, by name."""
    found = {}
    monkeypatch.setattr(
        Admin, "describe_accounts", lambda _, names: [found[one] for one in names if one in found]
    )
    return found


@pytest.fixture
def ottla(
    kafka: AccessKafka, settings: dict[str, str], accounts, monkeypatch: pytest.MonkeyPatch
) -> CommandLine:
    return CommandLine(kafka, monkeypatch)


def added(ottla: CommandLine, line: str) -> list[str]:
    done = ottla("acl", *shlex.split(line))
    assert (done.code, done.errors) == (0, "")
    return [one.removeprefix("Added: ") for one in done.lines]


def test_entries_are_shown_as_they_can_be_typed(ottla: CommandLine, kafka: AccessKafka) -> None:
    for line in (
        "allow User:alice read topic:orders",
        "deny User:bob alter-configs cluster",
        "allow 'User:CN=ann,O=My Firm' all 'topic:*' --host 10.0.0.0/8",
        "allow 'User:*' describe group:b --prefix",
        "allow User:alice create-tokens user:User:bob",
    ):
        assert added(ottla, line) == [line]
    assert len(kafka.acls) == 5
    assert added(ottla, "allow alice read,write topic:a topic:b") == [
        f"allow User:alice {operation} topic:{name}"
        for name in "ab"
        for operation in ("read", "write")
    ]


def test_producers_and_consumers_get_what_they_need(ottla: CommandLine) -> None:
    assert added(ottla, "allow alice consume topic:orders group:billing") == [
        "allow User:alice read topic:orders",
        "allow User:alice describe topic:orders",
        "allow User:alice read group:billing",
    ]
    assert added(ottla, "allow shop produce topic:orders transactional-id:shop- --prefix") == [
        "allow User:shop write topic:orders --prefix",
        "allow User:shop describe topic:orders --prefix",
        "allow User:shop create topic:orders --prefix",
        "allow User:shop write transactional-id:shop- --prefix",
        "allow User:shop describe transactional-id:shop- --prefix",
    ]


def test_list(ottla: CommandLine) -> None:
    assert "no such entries" in ottla("acl", "list").text
    added(ottla, "allow alice read topic:ord --prefix")
    added(ottla, "deny bob read topic:orders --host 10.0.0.1")
    added(ottla, "allow alice describe cluster")
    assert [line.split() for line in ottla("acl", "list").lines[2:]] == [
        ["User:alice", "allow", "read", "topic:ord", "prefixed", "*"],
        ["User:alice", "allow", "describe", "cluster", "literal", "*"],
        ["User:bob", "deny", "read", "topic:orders", "literal", "10.0.0.1"],
    ]
    assert len(ottla("acl", "list", "--resource", "topic:orders", "--json").json) == 2
    assert ottla("acl", "list", "--principal", "bob", "--json").json == [
        {
            "principal": "User:bob",
            "permission": "deny",
            "operation": "read",
            "resource_type": "topic",
            "name": "orders",
            "pattern": "literal",
            "host": "10.0.0.1",
        }
    ]


def test_remove_selects_what_allow_has_added(ottla: CommandLine, kafka: AccessKafka) -> None:
    added(ottla, "allow alice consume topic:orders group:billing")
    added(ottla, "allow alice read topic:orders --prefix")
    added(ottla, "deny bob write topic:orders")
    done = ottla("acl", "remove", "alice", "read", "topic:orders", "--dry-run")
    assert done.lines == ["Would remove: allow User:alice read topic:orders"]
    assert len(kafka.acls) == 5
    done = ottla("acl", "remove", "alice", "consume", "topic:orders", "group:billing", "--json")
    assert [one["operation"] for one in done.json["removed"]] == ["read", "describe", "read"]
    assert ottla("acl", "remove", "any", "any", "topic:orders", "--deny").lines == [
        "Removed: deny User:bob write topic:orders"
    ]
    assert ottla("acl", "remove", "alice").lines == [
        "Removed: allow User:alice read topic:orders --prefix"
    ]
    done = ottla("acl", "remove", "alice")
    assert done.code == 1
    assert "no entry matches" in done.errors


def test_remove_lifts_a_denial_only_on_request(ottla: CommandLine, kafka: AccessKafka) -> None:
    added(ottla, "allow alice consume topic:orders group:billing")
    added(ottla, "deny alice read topic:orders")
    revoke = ("acl", "remove", "alice", "consume", "topic:orders", "group:billing")
    assert "deny" not in " ".join(ottla(*revoke, "--dry-run").lines)
    assert "only --deny removes it: deny User:alice read topic:orders" in ottla(*revoke).errors
    assert len(kafka.acls) == 1
    assert ottla("acl", "remove", "alice").code == 1
    added(ottla, "allow alice write topic:orders")
    assert len(ottla("acl", "remove", "alice", "--allow", "--deny").lines) == 2


def test_the_deciding_rule_is_named(ottla: CommandLine, settings: dict[str, str]) -> None:
    added(ottla, "allow alice read topic:ord --prefix")
    added(ottla, "deny 'User:*' read topic:orders --host 10.0.0.0/8")
    ask = ("acl", "test", "User:alice", "read,write", "topic:orders")
    done = ottla(*ask)
    assert done.code == 1
    assert done.lines == [
        "allowed: User:alice read topic:orders (allow User:alice read topic:ord --prefix)",
        "denied: User:alice write topic:orders (no entry allows it)",
    ]
    assert ottla("acl", "test", "alice", "describe", "topic:order").code == 0
    done = ottla(*ask, "--host", "10.1.2.3", "--json")
    assert done.json[0]["rule"] == "entry"
    assert done.json[0]["permission"] == "deny"
    assert done.json[0]["entry"]["host"] == "10.0.0.0/8"
    settings["super.users"] = "User:root; User:alice"
    done = ottla(*ask)
    assert done.code == 0
    assert "super.users names the principal" in done.text
    settings |= {"super.users": "", "allow.everyone.if.no.acl.found": "true"}
    assert ottla("acl", "test", "bob", "all", "topic:free").code == 0


def test_the_group_that_decides_is_named(ottla, settings, accounts):
    added(ottla, "allow Group:payments write topic:pay- --prefix")
    added(ottla, "deny 'Group:CN=Help Desk,O=Firm' all topic:pay-cards")
    ask = ("acl", "test", "alice", "write", "topic:pay-cards")
    done = ottla(*ask, "--member-of", "Payments")
    assert done.code == 1
    assert "would allow it: 'payments'." in done.errors
    accounts["alice"] = SimpleNamespace(groups=["payments"], is_cut_off=False)
    done = ottla(*ask)
    assert done.lines == [
        "allowed: User:alice write topic:pay-cards (allow Group:payments write topic:pay- --prefix)"
    ]
    assert "would deny it: 'CN=Help Desk,O=Firm'." in done.errors
    done = ottla(*ask, "--member-of", "Group:CN=Help Desk,O=Firm", "--json")
    assert (done.code, done.json[0]["group"]) == (1, "CN=Help Desk,O=Firm")
    settings["super.users"] = "Group:payments"
    done = ottla(*ask)
    assert (done.code, done.errors) == (0, "")
    assert "(super.users names Group:payments)" in done.text
    accounts["alice"].is_cut_off = True
    done = ottla(*ask)
    assert (done.code, done.errors) == (1, "")
    assert "(the user is cut off)" in done.text


def test_whoever_may_create_in_the_cluster_may_create_topics(ottla: CommandLine) -> None:
    added(ottla, "allow alice create cluster")
    assert ottla("acl", "test", "alice", "create", "topic:new").lines == [
        "allowed: User:alice create topic:new (allow User:alice create cluster)"
    ]


def test_without_an_authorizer_everything_is_allowed(
    ottla: CommandLine, kafka: AccessKafka
) -> None:
    kafka.errors[ApiKey.DESCRIBE_ACLS] += [ErrorCode.SECURITY_DISABLED] * 2
    done = ottla("acl", "test", "alice", "read", "topic:orders")
    assert done.code == 0
    assert "the cluster has no authorizer" in done.text
    assert "every client may do everything" in ottla("acl", "list").errors


def test_settings_that_cannot_be_read_are_mentioned(
    ottla: CommandLine, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: Any) -> None:
        raise ProtocolError(ErrorCode.CLUSTER_AUTHORIZATION_FAILED)

    monkeypatch.setattr(Admin, "describe_configs", refuse)
    done = ottla("acl", "test", "alice", "read", "topic:orders")
    assert done.code == 1
    assert "super.users is ignored" in done.errors


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("allow alice read orders", "expected topic:NAME"),
        ("allow alice read topic:", "expected topic:NAME"),
        ("allow alice read cluster:other", "expected topic:NAME"),
        ("allow User: read topic:orders", "expected a principal such as User:alice"),
        ("allow alice write group:g", "'write' is no operation on a group; choose from read"),
        ("allow alice produce group:g", "'produce' is for topics and transactional ids"),
        ("allow alice read topic:t --host 10.0.0.0/99", "is not a range of addresses"),
        ("allow User:alice,User:bob read topic:t", "names several principals"),
        ("deny 'alice; Group:ops' read topic:t", "names several principals"),
        ("deny 'User:alice User:bob' read topic:t", "names several principals"),
        ("allow User:CN=a,OU=b,User:CN=c read topic:t", "names several principals"),
        ("deny alice consume topic:t", "deny single operations"),
        ("remove any", "name the resources"),
        ("remove alice read", "name the resources"),
        ("list --resource t", "expected topic:NAME"),
        ("test alice fly topic:t", "'fly' is no operation on a topic"),
    ],
)
def test_wrong_usage(ottla: CommandLine, kafka: AccessKafka, line: str, words: str) -> None:
    done = ottla("acl", *shlex.split(line))
    assert done.code == 2
    assert words in " ".join(done.errors.replace("│", " ").split())
    assert kafka.seen == []


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("user:alice read,write topic:a", "write User:alice"),
        ("'User: alice' read topic:a", "spaces"),
        ("group:ops read topic:a", "write Group:ops"),
        ("Group:* read topic:a", "an entry for each group"),
        ("alice,bob read topic:a", "commas"),
        ("User:al* read topic:a", "only User:*"),
        ("alice read topic:sec*", "as a prefix"),
        ("alice read group:sec*", "as a prefix"),
        ("alice read 'topic:a, b'", "no topic can have"),
        ("alice read topic:a --host localhost", "IP address"),
    ],
)
def test_an_entry_that_never_matches_is_added_with_a_warning(ottla, line, reason):
    done = ottla("acl", "deny", *shlex.split(line))
    assert done.code == 0
    assert done.lines[0].startswith("Added")
    assert done.errors.count(reason) == 1


def test_a_stored_entry_for_a_list_of_principals_can_be_removed(ottla, kafka):
    principal = "User:alice,User:bob"
    acls = entries(
        AclPermission.ALLOW, principal, "read", [parse_resource("topic:a")], ["*"], prefix=False
    )
    with Admin(kafka.bootstrap, options=kafka.options()) as admin:
        admin.create_acls(acls)
    assert "names several principals" in never_matches(acls[0])
    assert ottla("acl", "remove", principal).code == 0
    assert not kafka.acls
