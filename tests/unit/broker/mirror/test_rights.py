from __future__ import annotations

import random
from dataclasses import replace
from itertools import product

import pytest

from broker.mirror.differences import Differences
from broker.mirror.syncing import rights_plan as rights
from broker.mirror.syncing.link_notes import notes_for_digests
from broker.mirror.syncing.scope import LinkTopicScope
from controller.metadata.mirror_state import MirrorLink, MirrorSourceCredentials
from ottla.core.errors import ProtocolError
from ottla.core.security.acls import Operation, ResourceType
from ottla.core.security.authorization import AccessRules
from tests.support.mirror.entries import entries


class Mirror:
    def __init__(self, *own: str, others=(), **link) -> None:
        self.link = MirrorLink("l", ("source:9092",), "id", **link)
        self.acls = entries(*own)
        self.scope = LinkTopicScope(mirrored=["a1", "a2", "b"], others=others, served=others)

    def sync(self, *texts: str):
        for is_repeated in (False, True):
            found = Differences("rights")
            plan = rights.plan_acl_changes(self.link, entries(*texts), self.acls, self.scope, found)
            assert not (is_repeated and [*plan.steps()])
            self.acls = self.acls.union(plan.added).difference(plan.removed)
        self.report = " ".join(map(str, found))
        return self.acls

    def promote_a1(self):
        self.scope = LinkTopicScope(
            mirrored=["a2", "b"], others=["a1"], served=["a1"], has_promoted_topics=True
        )


@pytest.mark.parametrize(
    "name", ["topic b", "topic a*", "topic *", "group g", "transactional_id *"]
)
def test_a_right_that_the_source_lacks_is_removed_whoever_added_it(name) -> None:
    """Redpanda pull request 30718: revoked entries lingered on the shadow cluster. Pull request 252
    of redpanda-operator: prefixed ones were never deleted."""
    assert not Mirror(f"allow ann read {name}").sync()


def test_a_revoked_pattern_stays_only_on_the_clusters_own_topics() -> None:
    mirror = Mirror("allow ann read topic *", others=["c"])
    assert mirror.sync() == entries("allow ann read topic c")


def test_local_applications_keep_their_groups_unless_those_are_mirrored() -> None:
    own = ("allow ann read topic c*", "allow ann read group own", "deny bob read topic *")
    mirror = Mirror(*own, "allow ann read group g", others=["c"])
    mirror.scope = replace(mirror.scope, groups=["g"])
    assert mirror.sync() == entries(*own)
    assert "'own' for User:ann" in mirror.report


def test_a_link_leaves_what_another_link_may_have_copied() -> None:
    mirror = Mirror("allow ann read group g", "allow ann read topic b")
    mirror.scope = replace(mirror.scope, other_links=[MirrorLink("m", (), "another")])
    assert mirror.sync() == entries("allow ann read group g")


def test_the_links_user_is_never_narrowed_or_made_a_writer() -> None:
    mirror, read = Mirror(security=MirrorSourceCredentials(user="link")), "allow link read topic *"
    assert mirror.sync(read, "allow link write topic *") == entries(read)
    mirror.scope = replace(mirror.scope, others=["c"])
    assert mirror.sync("deny link read topic b") == entries(read)
    assert "User:link" in mirror.report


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
    frozen = ("allow ann read topic a1", "allow cem read topic a1", "allow ann read group g")
    mirror = Mirror()
    mirror.sync(*frozen, "allow ann read topic b")
    mirror.promote_a1()
    assert mirror.sync("deny ann read topic a*", "deny ann read group g") == entries(
        *frozen, "deny ann read topic a2"
    )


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


def test_a_denial_stays_with_the_local_right_that_it_limits() -> None:
    kept = ("allow ann read topic c", "allow ann read group *", "deny * read group secret")
    assert Mirror(*kept, "deny ann read topic b", others=["c"]).sync() == entries(*kept)


def test_no_step_allows_what_neither_the_source_nor_this_cluster_allowed() -> None:
    def allowed(acls):
        rules = AccessRules(acls)
        asked = product(("User:ann", "User:bob"), ("a1", "a2", "a3", "b", "c"))
        read = Operation.READ, ResourceType.TOPIC
        return {(u, name) for u, name in asked if rules.decide(u, "::1", *read, name).is_allowed}

    names = ("*", "a*", "a1", "a3", "b*", "c")
    words = product(("allow", "allow", "deny"), ("ann", "bob", "*"), ["read topic"], names)
    texts, chance = [*map(" ".join, words)], random.Random(1)
    for _ in range(300):
        others = sorted(chance.sample(["a3", "c"], chance.randrange(3)))
        mirror = Mirror(*chance.sample(texts, 3), others=others)
        theirs, acls, found = entries(*chance.sample(texts, 3)), mirror.acls, Differences("rights")
        before, due = allowed(acls), allowed(theirs)
        for adds, some in rights.plan_acl_changes(
            mirror.link, theirs, acls, mirror.scope, found
        ).steps():
            acls = acls.union(some) if adds else acls.difference(some)
            assert allowed(acls) <= before | due
            assert not [name for _, name in allowed(acls) ^ before if name in others]
        unequal = {one for one in allowed(acls) ^ due if one[1] in mirror.scope.mirrored}
        assert not unequal or (unequal <= due and "DENY" in str([*found]))


def test_a_reversal_keeps_split_patterns_but_allows_no_more_than_the_promoted_cluster() -> None:
    def allowed(acls):
        rules, operations = AccessRules(acls), (Operation.READ, Operation.WRITE)
        asked = product(("User:ann", "User:bob"), operations, ("a1", "a2", "a3", "b"))
        return {
            (user, operation, name)
            for user, operation, name in asked
            if rules.decide(user, "::1", operation, ResourceType.TOPIC, name).is_allowed
        }

    actions, names = ("read topic", "all topic"), ("*", "a*", "a1", "b*")
    words = product(("allow", "allow", "deny"), ("ann", "bob", "*"), actions, names)
    texts, chance, kept_count = [*map(" ".join, words)], random.Random(1), 0
    for _ in range(300):
        east, standby = chance.sample(texts, 3), Mirror(others=["a3"])
        west = standby.sync(*east)
        found = Differences("rights")
        plan = rights.plan_acl_changes(standby.link, entries(*east), west, standby.scope, found)
        west -= {*chance.sample(sorted(west, key=str), min(len(west), chance.randrange(2)))}
        west |= entries(f"allow {chance.choice(['ann', 'bob'])} write topic a3")
        link = replace(
            standby.link, notes=notes_for_digests("rights", declined=(), kept=plan.declined)
        )
        scope = LinkTopicScope(mirrored=["a1", "a2", "a3", "b"], adopted=["a1", "a2", "b"])
        plan, acls = (
            rights.plan_acl_changes(link, west, entries(*east), scope, found),
            entries(*east),
        )
        acls = acls.union(plan.added).difference(plan.removed)
        assert allowed(acls) <= allowed(west)
        # Only a denial that stays can make this cluster stricter.
        assert allowed(acls) == allowed(west) or "DENY" in str(entries(*east) & acls - west)
        assert not [*rights.plan_acl_changes(link, west, acls, scope, found).steps()]
        kept_count += len(plan.kept)
    assert kept_count > 100
