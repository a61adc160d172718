from __future__ import annotations

import json
import math

from broker.api.audit.summary import SHOWN_LIST_ITEMS_MAX, summary
from ottla.protocol.messages.alter_client_quotas_request import EntryData, OpData
from ottla.protocol.messages.alter_user_scram_credentials_request import ScramCredentialUpsertion
from ottla.protocol.messages.create_acls_request import AclCreation
from ottla.protocol.messages.create_topics_request import (
    CreatableReplicaAssignment,
    CreatableTopic,
)
from ottla.protocol.messages.incremental_alter_configs_request import AlterableConfig


def test_bytes_are_never_shown_since_they_are_secrets() -> None:
    one = ScramCredentialUpsertion("alice", 2, 4096, b"salt", b"salted")
    assert summary(one) == {"name": "alice", "mechanism": "SCRAM_SHA_512", "iterations": 4096}


def test_the_value_of_an_unknown_setting_is_hidden() -> None:
    known = AlterableConfig("retention.ms", 0, "5")
    assert summary(known) == {"name": "retention.ms", "config_operation": "SET", "value": "5"}
    unknown = AlterableConfig("ssl.keystore.password", 0, "swordfish")
    assert summary(unknown)["value"] == "(hidden)"


def test_numbers_of_the_protocol_are_shown_as_words() -> None:
    shown = summary(AclCreation(2, "orders", 4, "User:alice", "*", 3, 2))
    assert shown == {
        "resource_type": "TOPIC",
        "resource_name": "orders",
        "resource_pattern_type": "PREFIXED",
        "principal": "User:alice",
        "host": "*",
        "operation": "READ",
        "permission_type": "DENY",
    }
    assert summary(AclCreation(99))["resource_type"] == "99"


def test_long_lists_and_texts_are_cut() -> None:
    topic = CreatableTopic("n" * 5_000, assignments=[CreatableReplicaAssignment(0, [1])] * 1_000)
    shown = summary(topic)
    assert len(shown["name"]) < 2_000
    assert shown["assignments"][SHOWN_LIST_ITEMS_MAX:] == ["and 900 more"]


def test_a_quota_that_is_no_number_is_still_json() -> None:
    shown = summary(EntryData([], [OpData("producer_byte_rate", math.nan, False)]))
    assert json.loads(json.dumps(shown, allow_nan=False))["ops"][0]["value"] == "nan"
