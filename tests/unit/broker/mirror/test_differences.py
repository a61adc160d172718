"""What a standby copies beside records, and what it reports."""

import shlex
from dataclasses import replace

import pytest

from broker.mirror.differences import exclude_groups_command
from controller.metadata.state import GROUP
from ottla.protocol.calls.mirror_switch import ReverseRequest
from tests.support.mirror.entries import entries
from tests.support.mirror.site_steps import LEVEL, fill, grant, restrict_link, revoke
from tests.support.mirror.virtual_clusters import sleep, with_two_sites
from tests.unit.controller.mirror_states import LINK


def reverse(site, source):
    site.admin.reverse_mirror(ReverseRequest(name="main", bootstrap=source.name))


@with_two_sites
def test_a_right_that_is_revoked_after_a_failover_stays_revoked(east, west):
    fill(east)
    grant(east, "allow bob read topic orders")
    west.follow(east)
    assert west.state.acls
    west.admin.fail_over_mirror("main")
    revoke(west, "allow bob read topic orders")
    reverse(east, west)
    east.admin.promote_mirror("main")
    assert not east.state.acls


@pytest.mark.slow
@with_two_sites
def test_setting_a_copy_aside_keeps_wildcards_and_denials(east, west):
    fill(east)
    rights = "allow * read topic *", "deny bob read topic orders"
    grant(east, *rights)
    west.follow(east)
    east.admin.delete_topic("orders")
    sleep(17)
    assert "was deleted at" in str(west.differences()[0])
    east.admin.create_topic("orders", 1)
    sleep(4)
    assert "--topic orders --copy-anew" in str(west.differences()[0])
    west.admin.resume_mirror("main", ["orders"], copy_anew=True)
    west.admin.promote_mirror("main")
    [aside] = [name for name in west.state.topic_ids if "stopped" in name]
    assert {*west.state.acls} == entries(*rights, f"deny bob read topic {aside}")


@pytest.mark.slow
@pytest.mark.parametrize("is_forgotten", [False, True])
@with_two_sites
def test_every_report_names_a_group_that_has_read_at_the_standby(east, west, is_forgotten):
    """KAFKA-19794 and KAFKA-14095: MirrorMaker rewound such a group, or skipped it silently."""
    fill(east)
    west.follow(east)
    west.admin.set_offsets("billing", {("orders", 0): 100})
    if not is_forgotten:
        sleep(14)
        assert "'ottla group delete billing'" in str(west.differences()[0])
        assert "group offsets" in next(west.broker.mirror.problems()).cause
        assert "have read here" in str(west.admin.verify_mirror("main", wait_seconds=0).differences)
    east.is_cut_off = True
    if is_forgotten:
        west.restart_mirror()
    for _ in range(2):
        assert ("billing",) in [
            one.names for one in west.admin.fail_over_mirror("main").differences
        ]
    assert "billing" in str(west.admin.mirror_status("main").notes)


@with_two_sites
def test_a_failover_names_a_forbidden_group_after_the_source_is_lost(east, west):
    fill(east)
    restrict_link(east)
    grant(east, "deny link describe group billing")
    west.follow(east)
    east.is_cut_off = True
    sleep(15)
    assert "offsets of billing are not copied" in str(west.admin.fail_over_mirror("main").notes)


@with_two_sites
def test_group_settings_and_quotas_arrive_with_the_promotion(east, west):
    west.follow(east)
    fill(east)
    assert not west.admin.promote_mirror("main").differences
    assert (west.state.configs[GROUP, "billing"], west.state.quotas) == (LEVEL, east.state.quotas)


@with_two_sites
def test_a_link_that_may_not_read_settings_says_so_and_is_promoted(east, west):
    fill(east)
    restrict_link(east)
    for result in (west.follow(east), west.admin.promote_mirror("main")):
        assert "not copied for the groups billing" in str(result.notes)
        assert "Quotas are not copied" in str(result.notes)


@with_two_sites
def test_a_link_for_all_topics_fails_if_the_source_hides_some(east, west):
    fill(east)
    east.admin.create_topic("invoices", 1)
    restrict_link(east, "orders")
    west.follow(east)
    assert "topics may be missing" in west.admin.mirror_status("main").problems[0]


@with_two_sites
def test_verify_compares_rights_anew(east, west):
    fill(east)
    west.follow(east)
    west.admin.pause_mirror("main")
    grant(west, "allow bob read topic orders")
    assert "User:bob" in str(west.admin.verify_mirror("main", wait_seconds=0).differences)


@with_two_sites
def test_a_sources_own_topics_are_copied_only_by_name(east, west):
    """KAFKA-17200: MirrorMaker's general rule for internal names dropped users' topics."""
    copied = "__debezium-heartbeat.shop", "__strimzi_canary"
    for name in ("__amazon_msk_canary", "__remote_log_metadata", *copied):
        east.admin.create_topic(name, 1)
    assert west.follow(east, topics=("*", "__strimzi_canary")).topics == copied
    assert west.differences()[0].names == ("__amazon_msk_canary", "__remote_log_metadata")


@pytest.mark.parametrize("name", ["plain", "two words", "it's $HOME", "a*[b]"])
def test_a_remedy_excludes_exactly_one_more_group(name):
    link = replace(LINK, excluded_groups=("tmp-*",), revision=1)
    words = shlex.split(exclude_groups_command(link, [name])[1:-1])
    changed = replace(link, excluded_groups=tuple(words[5::2]))
    assert [*filter(changed.selects_group, (name, "tmp-1", "ab"))] == ["ab"]
