"""The sentences of the audit log, and the search for their words."""

import json

import pytest

from broker.api.audit.changes import CHANGE_SPECS
from broker.api.audit.summary import redacted_call_arguments
from ottla.protocol.calls.table import CALLS
from ottla.tools.audit.entries import Search, ShownEntry


def line(api, kind=None, name=None, change=None, **fields):
    entry = {"timestamp_ms": 1767225600000, "principal": "User:root", "api": api}
    entry |= {"resource_type": kind, "resource_name": name, "result": "allowed", "change": change}
    return json.dumps({k: v for k, v in (entry | fields).items() if v is not None}).encode()


def call(name, **arguments):
    text = redacted_call_arguments(json.dumps(arguments).encode(), has_secrets=False)
    return line("OTTLA_CALL", name.split("/")[1].upper(), name, {"call": name, "arguments": text})


SCRAM = "ALTER_USER_SCRAM_CREDENTIALS"
UPSERTION = {"upsertions": {"mechanism": "SCRAM_SHA_512", "iterations": 4096}}
PARTITIONS = [{"partition_index": 0, "committed_offset": 31}]
COMMIT = (
    "OFFSET_COMMIT",
    "GROUP",
    "billing",
    {"topics": [{"name": "a", "partitions": PARTITIONS}]},
)
ACL = {"principal": "Group:ops", "host": "*", "operation": "READ", "permission_type": "DENY"}
JOINING = {"call": "/user/alter", "arguments": json.dumps({"join": ["Büro"], "cut_off": False})}
OLD_CUT_OFF = {"configs": [{"name": "ottla.user.cut.off", "value": "true"}]}
SETTINGS = [{"name": "a", "value": "1"}, {"name": "b", "config_operation": "DELETE"}, "and 3 more"]
QUOTAS = {"ops": [{"key": "producer_byte_rate", "value": 1048576.0, "remove": False}]}
ALLOW = ACL | {"permission_type": "ALLOW", "resource_type": "TOPIC", "resource_name": "x"}
MOVE = {"topic": "x", "partition": 0, "replicas": [2, 3]}
LAST_PASSWORD = {"deletions": {"mechanism": "SCRAM_SHA_512"}, "is_last_password": True}
SENTENCES = {
    "deleted user eve.": line(SCRAM, "USER", "eve", LAST_PASSWORD),
    "granted a right: allow Group:ops to read on topic x.": line(
        "CREATE_ACLS", "TOPIC", "x", ALLOW
    ),
    "revoked rights: allow Group:ops to read on topic x.": line(
        "DELETE_ACLS", "ANY", None, {"matching_acls": [ALLOW]}
    ),
    "removed denials: deny Group:ops to read on topic x.": line(
        "DELETE_ACLS", "ANY", None, {"matching_acls": [ALLOW | ACL]}
    ),
    "moved replicas: x partition 0 to brokers 2,3, rate=5.": call(
        "/moves/reassign", goals=[], partitions=[MOVE], broker_id=None, rate=5
    ),
    "began to move replicas: drain broker 0.": call(
        "/moves/set-goals", goals=[{"kind": "drain", "broker_id": 0}]
    ),
    "moved replicas of topic x: partition 1 cancelled.": line(
        "ALTER_PARTITION_REASSIGNMENTS", "TOPIC", "x", {"partitions": [{"partition_index": 1}]}
    ),
    "paused a mirror link: name=east.": line(
        "INCREMENTAL_ALTER_CONFIGS",
        "MIRROR",
        "/mirror/pause",
        {"configs": [{"name": "ottla.mirror.arguments", "value": '{"name": "east"}'}]},
    ),
    "changed the settings of group /mirror/pause.": line(
        "INCREMENTAL_ALTER_CONFIGS", "GROUP", "/mirror/pause"
    ),
    "undeleted topic x.": line(
        "CREATE_TOPICS", "TOPIC", "x", {"configs": [{"name": "ottla.undelete.topic.id"}]}
    ),
    "registered a schema for subject x: version=2.": line(
        "HTTP", "SUBJECT", "x", {"action": "register", "version": 2}, operation="WRITE"
    ),
    "created user eve.": line(SCRAM, "USER", "eve", UPSERTION | {"is_new_user": True}),
    "changed the password of user eve.": line(
        "OTTLA_CALL", "USER", "eve", {"call": "/user/set-password", "is_new_user": False}
    ),
    "set the password of user eve.": line(SCRAM, "USER", "eve", UPSERTION),
    "removed a password of user eve: SCRAM-SHA-256.": line(
        SCRAM, "USER", "eve", {"deletions": {"mechanism": "SCRAM_SHA_256"}}
    ),
    "failed to change the account of user eve.": line(SCRAM, "USER", "eve", result="failed"),
    "changed the account of user eve: joins group Büro, readmitted.": line(
        "OTTLA_CALL", "USER", "eve", JOINING
    ),
    "changed the account of user eve: cut off.": line(
        "INCREMENTAL_ALTER_CONFIGS", "USER", "eve", OLD_CUT_OFF
    ),
    "reset the offsets of group billing: a partition 0 to 31.": line(
        *COMMIT, client_id="ottla-console"
    ),
    "committed offsets of group billing: a partition 0 to 31.": line(
        *COMMIT, client_id="consumer-billing-1"
    ),
    "reset or committed the offsets of group billing: a partition 0 to 31.": line(*COMMIT),
    "added a denial: deny Group:ops to read on topic x- as a prefix.": line(
        "CREATE_ACLS", "TOPIC", "x-", ACL | {"resource_pattern_type": "PREFIXED"}
    ),
    "deleted records of topic x: partition 1 below offset 7.": line(
        "DELETE_RECORDS", "TOPIC", "x", {"partitions": [{"partition_index": 1, "offset": 7}]}
    ),
    "removed rights: none matched.": line("DELETE_ACLS", "ANY", None, {"operation": "ANY"}),
    "changed the settings of topic {x}: a=1, b unset.": line(
        "INCREMENTAL_ALTER_CONFIGS", "TOPIC", "{x}", {"configs": SETTINGS}
    ),
    "changed the quotas of user=eve: producer_byte_rate=1048576.": line(
        "ALTER_CLIENT_QUOTAS", "QUOTA", "user=eve", QUOTAS
    ),
    "tried to delete topic x. The outcome is unknown.": line(
        "DELETE_TOPICS", "TOPIC", "x", "too long for this log", result="unknown"
    ),
    "was not allowed to write to topic x.": line(
        "PRODUCE", "TOPIC", "x", operation="WRITE", result="denied"
    ),
    "was not allowed to describe the cluster.": line(
        "HTTP", "CLUSTER", "kafka-cluster", operation="DESCRIBE", result="denied"
    ),
    "was not allowed to send CREATE_ACLS for the cluster.": line(
        "CREATE_ACLS", "CLUSTER", "kafka-cluster", operation="ALTER", result="denied"
    ),
    "logged in.": line("HTTP", mechanism="OIDC"),
    "failed to prune the archive.": line(
        "OTTLA_CALL", "ARCHIVE", "/archive/prune", result="failed"
    ),
    "called /archive/later.": line("OTTLA_CALL", "ARCHIVE", "/archive/later"),
    "sent A_LATER_API.": line("A_LATER_API"),
}


@pytest.mark.parametrize("sentence", SENTENCES)
def test_an_entry_has_a_sentence_whose_words_find_it(sentence):
    entry = SENTENCES[sentence]
    assert ShownEntry.parse(entry).sentence == f"User:root {sentence}"
    for text in (sentence, *sentence.upper().split(), "2026-01-01 00:00:00.000 UTC", '"api":'):
        assert Search(text).matches(entry), text
    assert not Search(f"{sentence} stranger").matches(entry)


@pytest.mark.parametrize("api", [key.name for key in CHANGE_SPECS])
def test_every_audited_change_has_its_own_wording(api):
    assert " sent " not in ShownEntry.parse(line(api, "GROUP", "g")).sentence


@pytest.mark.parametrize("name", [name for name, declared in CALLS.items() if declared.changes])
def test_every_changing_call_has_its_own_wording(name):
    entry = json.loads(call(name))
    if CALLS[name].subject:
        entry["resource_name"] = "eve"
    sentence = ShownEntry.parse(json.dumps(entry).encode()).sentence
    assert " called " not in sentence
    assert ("the account of" in sentence) == (name == "/user/alter")


def test_a_move_whose_arguments_were_truncated_lists_its_first_partitions():
    sentence = ShownEntry.parse(call("/moves/reassign", partitions=[MOVE] * 500)).sentence
    assert sentence.startswith("User:root moved replicas: x partition 0 to brokers 2,3, x ")
    assert sentence.endswith(", and more.")


def test_a_failed_login_shows_the_name_that_was_tried():
    refusal = {"result": "denied", "error": "SASL_AUTHENTICATION_FAILED", "reason": "no such user"}
    entry = line("SASL_AUTHENTICATE", attempted_user="eve", **refusal)
    assert ShownEntry.parse(entry).sentence == "Failed login as user eve: no such user."
    assert Search("failed login eve").matches(entry)


def test_lost_entries_have_a_sentence():
    entry = line("AUDIT_LOG", change={"lost_entries": 7}, node_id=2)
    sentence = "The audit log lost entries of broker 2: 7 were dropped."
    assert ShownEntry.parse(entry).sentence == sentence
    assert Search(sentence).matches(entry)


@pytest.mark.parametrize(
    ("words", "sentence"),
    [
        ("created user eve", "created user eve."),
        ("added user eve", "created user eve."),
        ("deleted user eve", "deleted user eve."),
    ],
)
def test_the_usual_words_find_only_the_entry_that_they_mean(words, sentence):
    assert [text for text, entry in SENTENCES.items() if Search(words).matches(entry)] == [sentence]


@pytest.mark.parametrize("value", [7, "x", [[]], [{}], {"x": None}, None])
def test_a_forged_entry_is_shown_and_searched_without_an_error(value):
    for entry in map(json.loads, SENTENCES.values()):
        change = entry.get("change") if isinstance(entry.get("change"), dict) else {}
        forged = [entry | {key: value} for key in entry]
        forged += [entry | {"change": change | {key: value}} for key in change]
        for data in (*(json.dumps(one).encode() for one in (*forged, value)), b"\xff", b"[" * 9999):
            assert ShownEntry.parse(data).sentence
            assert not Search("renewed").matches(data)
