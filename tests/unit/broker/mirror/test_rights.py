from __future__ import annotations

from dataclasses import replace

import pytest

from broker.archive.notes import Notes
from broker.mirror.syncing import rights
from broker.mirror.syncing.rights import COPIED, Target, plan_rights
from controller.metadata.mirror_state import MirrorLink
from ottla.core.errors import ProtocolError
from tests.support.mirror.entries import entries


class Mirror:
    def __init__(self, *own: str, others=(), **link) -> None:
        self.link = MirrorLink("l", ("source:9092",), "id", **link)
        self.target = Target(frozenset(entries(*own)), ["a1", "a2", "b"], others=others)

    def sync(self, *texts: str):
        plan = plan_rights(self.link, entries(*texts), self.target, Notes())
        self.link = replace(self.link, notes={COPIED: plan.copied})
        acls = self.target.acls.union(plan.added).difference(plan.removed)
        self.target = replace(self.target, acls=acls)
        return acls


def test_revoked_rights_follow_and_the_targets_own_stay() -> None:
    own, copied = "allow ann read topic b", "allow bob write transactional_id t*"
    mirror = Mirror(own)
    assert mirror.sync(own, copied) == entries(own, copied)
    assert mirror.sync() == entries(own)
    mirror.sync()
    assert mirror.link.notes[COPIED] == ""


def test_after_a_reversal_the_originals_are_revoked_too() -> None:
    mirror = Mirror("allow ann read topic b", generation=1)
    mirror.sync("allow ann read topic b")
    assert not mirror.sync()


def test_the_denial_for_the_switch_is_the_only_one_that_is_left_out() -> None:
    others = ("deny bob write topic b", "deny * read topic a1")
    assert Mirror().sync("deny * write topic *", "deny * write topic b", *others) == entries(
        *others
    )


def test_copied_rights_neither_make_nor_lock_out_administrators() -> None:
    own = "allow root all cluster kafka-cluster"
    assert Mirror(own).sync(
        "allow bob alter cluster kafka-cluster",
        "deny * all cluster kafka-cluster",
        "allow bob create_tokens user root",
        "deny root all topic *",
    ) == entries(own)


def test_no_copied_right_covers_a_topic_of_the_target() -> None:
    assert Mirror(others=["a3"]).sync(
        "allow ann read topic a*", "allow ann read topic b*", "allow bob read topic a3"
    ) == entries("allow ann read topic a1", "allow ann read topic a2", "allow ann read topic b*")


def test_only_rights_on_selected_topics_and_groups_are_copied() -> None:
    kept = [f"allow ann read {one}" for one in ("topic a9", "group shop-1", "group sh*", "group *")]
    left = [f"allow ann read {one}" for one in ("topic c", "topic c*", "group x", "group x*")]
    assert Mirror(topics=("a*", "b"), groups=("shop-*",)).sync(*kept, *left) == entries(*kept)


def test_rights_are_not_overwritten_after_a_promotion() -> None:
    frozen = ("allow ann read topic a1", "allow cem read topic a*", "allow ann read group g")
    mirror = Mirror()
    mirror.sync(*frozen, "allow ann read topic b")
    mirror.target = replace(mirror.target, mirrored=["a2", "b"], promoted=["a1"])
    assert mirror.sync("deny ann read topic a*", "deny ann read group g") == entries(
        *frozen, "deny ann read topic a2"
    )


def test_the_stored_digest_stays_the_same() -> None:
    mirror = Mirror()
    mirror.sync("allow ann read topic b")
    assert mirror.link.notes[COPIED] == "RToOD+6M"


def test_too_many_entries_are_refused_as_a_whole(monkeypatch) -> None:
    monkeypatch.setattr(rights, "ENTRIES_MAX", 2)
    with pytest.raises(ProtocolError, match="--no-rights"):
        Mirror(others=["c"]).sync("allow ann read topic *")


@pytest.mark.parametrize("kind", ["topic", "group"])
def test_a_copied_pattern_keeps_its_denials_on_excluded_names(kind) -> None:
    kept = (f"allow ann read {kind} a*", f"deny ann read {kind} a9")
    mirror = Mirror(excluded_topics=("?9",), excluded_groups=("?9",))
    assert mirror.sync(*kept, f"deny ann read {kind} c9") == entries(*kept)


def test_a_narrowed_denial_covers_the_future_topics_of_a_copied_pattern() -> None:
    copied = Mirror(others=["c"]).sync("allow * read topic b*", "deny bob read topic *")
    denials = [f"deny bob read topic {name}" for name in ("a1", "a2", "b", "b*")]
    assert copied == entries("allow * read topic b*", *denials)


def test_a_denial_stays_with_the_revoked_pattern_that_a_promotion_keeps() -> None:
    kept = ("allow ann read topic a*", "deny ann read topic a2")
    mirror = Mirror()
    mirror.sync(*kept, "deny ann read topic b")
    mirror.target = replace(mirror.target, mirrored=["a2", "b"], promoted=["a1"])
    assert mirror.sync() == entries(*kept)
