import pytest

from broker.api.audit.entry import AuditEntry
from broker.schemas.rights import actions_of
from ottla.schemas.state import LAST_ID_KEY, Content, InvalidRecord, RegistryState, Version

STATE = RegistryState()
VERSION = Version("a", 1, 5, "g", Content("AVRO", '"int"'))


@pytest.mark.parametrize(
    ("records", "rights"),
    [
        (STATE.version_records(VERSION), ["WRITE SUBJECT a"]),
        (STATE.soft_delete_records(VERSION), ["DELETE SUBJECT a"]),
        (STATE.hard_delete_records(VERSION), ["DELETE SUBJECT a"]),
        (STATE.mode_records("a", None), ["ALTER_CONFIGS SUBJECT a"]),
        (STATE.config_records(None, {"normalize": True}), ["ALTER_CONFIGS CLUSTER kafka-cluster"]),
        (
            STATE.soft_delete_subject_records("a")
            + STATE.config_records("a", None)
            + STATE.config_records("b", None)
            + STATE.mode_records("a", "IMPORT"),
            ["DELETE SUBJECT a", "ALTER_CONFIGS SUBJECT b", "ALTER_CONFIGS SUBJECT a"],
        ),
    ],
)
def test_each_record_needs_its_right(records, rights):
    found = actions_of(records)
    assert [f"{one.operation.name} {one.resource.name} {one.name}" for one in found] == rights


@pytest.mark.parametrize("key", [LAST_ID_KEY, b'{"keytype":"CLEAR_SUBJECT"}', b"x"])
def test_records_that_no_right_covers_are_refused(key):
    with pytest.raises(InvalidRecord):
        actions_of([(key, b'{"lastId":9}')])


def test_a_refusal_for_a_subject_is_not_audited_as_one_for_a_topic():
    for resource in ("SUBJECT", "TOPIC"):
        entry = AuditEntry(
            "User:a", None, "::1", "PLAINTEXT", "HTTP", "READ", resource, "a", error=29
        )
        assert f'"error": "{resource}_AUTHORIZATION_FAILED"' in entry.line(0, 1).decode()
