"""The sentences of the audit log, and the search for their words."""

import json

import pytest

from broker.api.audit.changes import CHANGE_SPECS
from broker.web.console.audit import _Search, _ShownEntry


def line(api, kind=None, name=None, change=None, **fields):
    entry = {"timestamp_ms": 1767225600000, "principal": "User:root", "api": api}
    entry |= {"resource_type": kind, "resource_name": name, "result": "allowed", "change": change}
    return json.dumps({k: v for k, v in (entry | fields).items() if v is not None}).encode()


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
SENTENCES = {
    "added user eve.": line(SCRAM, "USER", "eve", UPSERTION | {"is_new_user": True}),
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
    "added a right on topic x-: deny Group:ops to read on topic x- as a prefix.": line(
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
    "called /archive/prune.": line("OTTLA_CALL", "ARCHIVE", "/archive/prune"),
    "sent A_LATER_API.": line("A_LATER_API"),
}


@pytest.mark.parametrize("sentence", SENTENCES)
def test_an_entry_has_a_sentence_whose_words_find_it(sentence):
    entry = SENTENCES[sentence]
    assert _ShownEntry.parse(entry).sentence == f"User:root {sentence}"
    for text in (sentence, *sentence.upper().split(), "2026-01-01 00:00:00.000 UTC", '"api":'):
        assert _Search(text).matches(entry), text
    assert not _Search(f"{sentence} stranger").matches(entry)


@pytest.mark.parametrize("api", [key.name for key in CHANGE_SPECS])
def test_every_audited_change_has_its_own_wording(api):
    assert " sent " not in _ShownEntry.parse(line(api, "GROUP", "g")).sentence


@pytest.mark.parametrize("value", [7, "x", [[]], [{}], {"x": None}, None])
def test_a_forged_entry_is_shown_and_searched_without_an_error(value):
    for entry in map(json.loads, SENTENCES.values()):
        change = entry.get("change") if isinstance(entry.get("change"), dict) else {}
        forged = [entry | {key: value} for key in entry]
        forged += [entry | {"change": change | {key: value}} for key in change]
        for data in (*(json.dumps(one).encode() for one in (*forged, value)), b"\xff", b"[" * 9999):
            assert _ShownEntry.parse(data).sentence
            assert not _Search("renewed").matches(data)
