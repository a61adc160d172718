"""Which defaults of its old cluster a restored topic keeps."""

import pytest

from broker.archive.notes import OperatorNotes
from broker.archive.points.topic_defaults import BUILT_IN_DEFAULTS, restored_topic_settings
from ottla.core.configs.topic_configs import topic_configs_fault
from storage.generated.archive_pb2 import Topic


def kept(old, new, **fields):
    notes = OperatorNotes()
    configs = restored_topic_settings(
        Topic(**fields), name="t", old=old, new=new, has_all_replicas=True, notes=notes
    )
    assert topic_configs_fault(configs) is None
    return configs, " ".join(notes.sentences())


@pytest.mark.parametrize(
    ("key", "old", "new"),
    [
        ("retention.ms", "-1", "5"),
        ("retention.bytes", "-1", "5"),
        ("cleanup.policy", "", "delete"),
        ("cleanup.policy", "compact", "compact,delete"),
        ("min.compaction.lag.ms", "9", "0"),
        ("max.message.bytes", "9000000", "5"),
        ("min.insync.replicas", "2", "1"),
    ],
)
def test_a_default_that_deletes_or_refuses_records_is_kept_and_named(key, old, new):
    configs, notes = kept(BUILT_IN_DEFAULTS | {key: old}, {key: new}, is_compacted=old == "compact")
    assert configs == {key: old}
    assert key in notes
    assert kept(BUILT_IN_DEFAULTS | {key: old}, {key: old}, is_compacted=old == "compact") == (
        {},
        "",
    )


def test_another_default_is_only_named():
    sentence = "segment.ms was 5, and is 6 by the default here: t."
    assert kept(BUILT_IN_DEFAULTS | {"segment.ms": "5"}, {"segment.ms": "6"}) == ({}, sentence)


def test_an_unknown_retention_keeps_all_records():
    configs, notes = kept({}, {"retention.bytes": "5"})
    assert configs == {"retention.ms": "-1", "retention.bytes": "-1"}
    assert "its old value is unknown" in notes
    assert kept({}, {}, settings={"retention.ms": "5"})[0] == {"retention.ms": "5"}
    assert kept({"retention.ms": "5"}, {"retention.ms": "5"})[0] == {}


def test_the_settings_of_a_tiered_topic_stay_valid():
    tiered = {"remote.storage.enable": "true"}
    old = BUILT_IN_DEFAULTS | {"retention.ms": "5", "cleanup.policy": "compact,delete"}
    configs, _ = kept(old, {}, settings=tiered | {"local.retention.ms": "9"})
    assert configs == tiered | {"retention.ms": "5"}
