"""A switch changes no right, setting or topic without naming it. Both clusters are in process."""

import pytest

from ottla.cli.recovery import mirror_switch, mirror_view
from ottla.client.administration.mirror import Verification
from ottla.client.quotas import QuotaEntity
from ottla.client.settings import target
from ottla.core.security.acls import Operation, ResourceType
from ottla.core.security.authorization import AccessRules
from ottla.protocol.calls.mirror import WARNING, LinkRequest
from ottla.protocol.calls.mirror_switch import (
    PromotedTopic,
    ReverseRequest,
    SwitchError,
    SwitchReport,
)
from tests.support.mirror.entries import entries
from tests.support.mirror.site_steps import fill, grant, restrict_link, revoke
from tests.support.mirror.virtual_clusters import sleep, with_two_sites

DEFAULT_USER = QuotaEntity({"user": None})
RATE = {"consumer_byte_rate": 5_000_000}


def reverse(site, source, is_trial=False, **choices):
    request = ReverseRequest(name="main", bootstrap=source.name, **choices)
    report = site.admin.reverse_mirror(request, validate_only=is_trial)
    sleep(4)
    return report


def warned(differences, words):
    found = (one for one in differences if one.severity == WARNING and words in one.text)
    return {name for one in found for name in one.names}


def may(site, user, topic, operation=Operation.READ):
    rules = AccessRules(site.state.acls)
    return rules.decide(f"User:{user}", "::1", operation, ResourceType.TOPIC, topic).is_allowed


def fail_over_to_shared(east, west):
    fill(east)
    west.admin.create_topic("own", 1)
    grant(east, "allow bob read topic *")
    east.admin.alter_quotas(DEFAULT_USER, RATE)
    west.follow(east)
    west.admin.fail_over_mirror("main")


def recreate(east):
    east.admin.delete_topic("orders")
    east.admin.create_topic("orders", 1)
    sleep(4)


@with_two_sites
def test_a_reversal_names_exactly_the_rights_that_it_changes_in_both_directions(east, west):
    fail_over_to_shared(east, west)
    revoked = QuotaEntity({"client-id": "c", "user": None})
    west.admin.alter_quotas(revoked, {"producer_byte_rate": None})
    for old, new in ((east, west), (west, east)):
        grant(old, "deny mallory read topic orders")
        grant(new, f"allow {new.name} read group billing")
        before = {*map(str, old.state.acls)}
        plan = reverse(old, new, is_trial=True).differences
        assert {*map(str, old.state.acls)} == before
        assert reverse(old, new).differences == plan
        after = {*map(str, old.state.acls)}
        assert warned(plan, "removes") == before - after != set()
        assert warned(plan, "to add") == after - before != set()
        assert warned(plan, "rewinds") == {"billing"}
        assert warned(plan, "These topics") == {"own"}
        assert ("from producer_byte_rate=9 to none" in str(plan)) == (old is east)
        old.admin.promote_mirror("main")


@with_two_sites
def test_a_reversal_keeps_what_the_link_declined_to_copy(east, west):
    fail_over_to_shared(east, west)
    reverse(east, west)
    assert entries("allow bob read topic *") <= {*east.state.acls}
    assert (("user", None),) in east.state.quotas


@with_two_sites
def test_a_kept_pattern_opens_no_topic_of_the_other_cluster_in_a_round_trip(east, west):
    fail_over_to_shared(east, west)
    reverse(east, west)
    west.admin.create_topic("later", 1)
    east.restart_mirror()
    sleep(7)
    assert not may(east, "bob", "later")
    grant(west, "allow bob read topic later")
    sleep(7)
    east.admin.promote_mirror("main")
    reverse(west, east)
    for site in (east, west):
        assert all(may(site, "bob", topic) for topic in ("orders", "later", "future"))
        assert not may(site, "bob", "own")
        assert not may(site, "bob", "own", Operation.DESCRIBE)


@pytest.mark.parametrize("is_before_reversal", [True, False])
@with_two_sites
def test_a_revoked_right_does_not_come_back_with_its_pattern(east, west, is_before_reversal):
    """Issue 135 of banzaicloud/koperator: rights were only ever added, and never revoked."""
    east.admin.create_topic("payments", 1)
    fail_over_to_shared(east, west)
    if not is_before_reversal:
        reverse(east, west)
    revoke(west, "allow bob read topic orders")
    west.admin.alter_quotas(DEFAULT_USER, {"consumer_byte_rate": 7_000_000})
    reverse(east, west)
    sleep(7)
    assert {*east.state.acls} == entries("allow bob read topic payments")
    assert east.state.quotas[(("user", None),)] == {"consumer_byte_rate": 7_000_000}
    west.admin.alter_quotas(DEFAULT_USER, {"consumer_byte_rate": None})
    sleep(7)
    assert (("user", None),) not in east.state.quotas


@with_two_sites
def test_what_is_revoked_between_two_partial_failovers_does_not_come_back(east, west):
    fill(east)
    east.admin.create_topic("payments", 1)
    west.admin.create_topic("own", 1)
    plain = "allow ann read topic orders", "allow ann read group billing"
    grant(east, *plain, "allow bob read topic o*", "allow cem read topic *")
    west.follow(east)
    west.admin.fail_over_mirror("main", ["orders"])
    revoke(west, *plain, "allow bob read topic orders")
    entity = QuotaEntity({"client-id": "c", "user": None})
    west.admin.alter_quotas(entity, {"producer_byte_rate": None})
    sleep(7)
    west.admin.fail_over_mirror("main")
    reverse(east, west)
    assert {acl.principal for acl in east.state.acls} == {"User:cem"}
    assert entries("allow cem read topic *") <= {*east.state.acls}
    assert not east.state.quotas


@with_two_sites
def test_a_reversal_asks_about_a_right_that_no_denial_can_limit(east, west):
    grant(east, "allow * read topic o*")
    fail_over_to_shared(east, west)
    before = {*east.state.acls}
    for is_trial in (True, False):
        with pytest.raises(SwitchError, match=r"never copied.*\(own\).*--exclude-topic"):
            reverse(east, west, is_trial)
    assert not east.state.mirror_links
    reverse(east, west, excluded_topics=("own",))
    assert before <= {*east.state.acls}


@with_two_sites
def test_a_reversal_keeps_what_the_link_could_not_read_or_left_to_an_administrator(east, west):
    restrict_link(east)
    grant(east, "allow ops write topic orders")
    grant(west, "allow ops alter cluster kafka-cluster")
    fail_over_to_shared(east, west)
    assert not west.state.quotas
    quotas = dict(east.state.quotas)
    reverse(east, west)
    sleep(7)
    assert may(east, "ops", "orders", Operation.WRITE)
    assert east.state.quotas == quotas


@pytest.mark.parametrize("patterns", [(("ow*",), ()), ((), ("ow*",))])
@with_two_sites
def test_a_round_trip_leaves_excluded_and_set_aside_topics_alone(east, west, patterns):
    fail_over_to_shared(east, west)
    east.write("orders")
    reverse(east, west, sets_aside=True, excluded_topics=patterns[0])
    east.admin.promote_mirror("main")
    reverse(west, east, excluded_topics=patterns[1])
    reverse(west, east)
    west.write("own")
    assert "diverged-1.orders" in east.state.topic_ids.keys() - west.state.topic_ids.keys()
    assert not west.admin.mirror_status("main").problems


@with_two_sites
def test_a_round_trip_invents_no_setting_or_producer(east, west):
    fail_over_to_shared(east, west)
    west.differences()
    west.write("orders")
    reverse(east, west)
    assert "delete more" not in str(east.differences())
    east.admin.promote_mirror("main")
    reverse(west, east)
    assert west.admin.mirror_status("main").clients == ()


@with_two_sites
def test_a_denial_still_protects_the_standbys_own_group(east, west):
    grant(west, "deny bob all group own")
    grant(east, "allow bob read group *")
    fail_over_to_shared(east, west)
    assert entries("deny bob all group own") <= {*west.state.acls}


@with_two_sites
def test_a_missing_denial_of_an_administrator_is_a_warning_until_it_is_added(east, west):
    fill(east)
    grant(east, "allow * read topic orders", "deny ops read topic orders")
    grant(west, "allow ops alter cluster kafka-cluster")
    west.follow(east)
    assert warned(west.differences(), "User:ops")
    grant(west, "deny ops read topic orders")
    sleep(4)
    assert not warned(west.differences(), "User:ops")


@with_two_sites
def test_a_reversal_names_a_prefix_that_covers_only_the_new_name(east, west):
    grant(east, "allow dave read topic d*")
    fail_over_to_shared(east, west)
    east.write("orders")
    grant(east, "deny dave read topic diverged-*")
    for is_trial in (True, False):
        [right] = warned(reverse(east, west, is_trial, sets_aside=True).differences, "new name")
        assert "User:dave" in right
    assert entries("deny dave read topic diverged-*") <= {*east.state.acls}


@with_two_sites
def test_copying_anew_names_a_prefix_that_covers_only_the_new_name(east, west):
    fill(east)
    grant(east, "allow dave read topic orders.*")
    west.follow(east)
    recreate(east)
    west.admin.resume_mirror("main", ["orders"], copy_anew=True)
    sleep(4)
    assert warned(west.differences(), "User:dave")
    [stopped] = west.state.topic_ids.keys() - east.state.topic_ids.keys()
    grant(west, f"deny dave read topic {stopped}")
    sleep(4)
    assert not warned(west.differences(), "User:dave")


@with_two_sites
def test_a_link_that_loses_its_rights_keeps_its_findings_and_calls_no_group_absent(east, west):
    fill(east)
    restrict_link(east)
    grant(east, "deny * write topic orders")
    west.follow(east)
    revoke(east, "allow link describe group *", "allow link describe cluster kafka-cluster")
    sleep(15)
    assert "Delete" not in str(west.differences())
    assert "Delete" not in str(west.admin.verify_mirror("main", wait_seconds=0))
    report = west.admin.fail_over_mirror("main")
    assert warned(report.differences, "may hide") == {"billing"}
    assert "That is not copied: orders" in str(report.notes)


@with_two_sites
def test_a_whole_link_is_not_promoted_while_topics_may_be_missing(east, west):
    fill(east)
    east.admin.create_topic("secret", 1)
    restrict_link(east, "orders")
    west.follow(east)
    with pytest.raises(SwitchError, match=r"may be missing.*update main --exclude-topic"):
        west.admin.promote_mirror("main")
    west.admin.update_mirror(LinkRequest(name="main", excluded_topics=("secret",)))
    west.admin.promote_mirror("main")


@pytest.mark.parametrize(
    ("seconds", "words"),
    [
        (0, "It is unknown whether"),
        (15, "It is unknown whether"),
        (0, "denies Write"),
    ],
)
@with_two_sites
def test_a_failover_after_a_restart_without_the_source(east, west, seconds, words):
    fill(east)
    grant(east, "deny * write topic orders")
    west.follow(east)
    east.is_cut_off = True
    west.restart_mirror()
    sleep(seconds)
    assert words in str(west.admin.fail_over_mirror("main").notes)


@with_two_sites
def test_a_failover_gives_no_advice_for_a_stopped_topic(east, west):
    fill(east)
    west.follow(east)
    recreate(east)
    notes = str(west.admin.fail_over_mirror("main").notes)
    assert "recreated" in notes
    assert "--copy-anew" not in notes


@with_two_sites
def test_verify_compares_the_rest_beside_a_forbidden_group(east, west):
    fill(east)
    restrict_link(east)
    grant(east, "deny link describe group billing")
    west.follow(east)
    found = west.admin.verify_mirror("main", wait_seconds=0)
    assert found.equal_records == 100
    assert "billing" in str(found.differences)


@with_two_sites
def test_a_dry_run_names_all_obstacles(east, west):
    fill(east)
    restrict_link(east)
    grant(east, "deny link describe group billing")
    grant(west, "deny * write topic *")
    west.follow(east)
    with pytest.raises(SwitchError, match=r"(?s)denies Write.*billing"):
        west.admin.promote_mirror("main", validate_only=True)


@with_two_sites
def test_a_source_that_is_rebuilt_empty_erases_no_right_or_quota(east, west):
    fill(east)
    rights = "allow * read topic *", "deny bob read topic orders", "allow ann read group billing"
    grant(east, *rights)
    west.follow(east)
    east.admin.delete_topic("orders")
    revoke(east, *rights)
    entity = QuotaEntity({"client-id": "c", "user": None})
    east.admin.alter_quotas(entity, {"producer_byte_rate": None})
    sleep(20)
    assert {*west.state.acls} == entries(*rights)
    assert len(warned(west.differences(), "may have lost")) == 4
    east.admin.create_topic("new", 1)
    sleep(7)
    assert {*west.state.acls} == entries("allow * read topic orders", *rights[1:])
    assert west.state.quotas
    west.admin.delete_topic("orders")
    sleep(7)
    assert not west.state.acls
    assert not west.state.quotas


@with_two_sites
def test_a_stopped_copy_loses_a_revoked_right_and_keeps_its_denial(east, west):
    fill(east)
    rights = "allow ann read topic orders", "deny bob read topic orders"
    grant(east, *rights)
    west.follow(east)
    recreate(east)
    revoke(east, *rights)
    sleep(7)
    assert {*west.state.acls} == entries(rights[1])


@with_two_sites
def test_a_link_that_a_rebuilt_cluster_creates_can_be_reversed(east, west):
    fail_over_to_shared(east, west)
    east.admin.delete_topic("orders")
    east.follow(west)
    east.admin.promote_mirror("main")
    assert reverse(west, east).continued == ("orders", "own")


@with_two_sites
def test_a_rebuilt_and_promoted_cluster_has_no_late_writes(east, west):
    fail_over_to_shared(east, west)
    east.admin.delete_topic("orders")
    east.follow(west)
    east.admin.promote_mirror("main")
    sleep(40)
    assert "beyond the switch" not in str(west.differences())
    assert "was promoted after this cluster" in str(west.differences())


@with_two_sites
def test_the_dry_run_of_a_failover_names_the_denial_of_an_earlier_switch(east, west):
    fill(east)
    grant(west, "deny * write topic *")
    west.follow(east)
    with pytest.raises(SwitchError, match=r'acl remove "User:\*" write "topic:\*"'):
        west.admin.fail_over_mirror("main", validate_only=True)


@with_two_sites
def test_the_doctor_names_the_denial_of_an_earlier_switch(east, west):
    fill(east)
    grant(west, "deny * write topic *")
    west.follow(east)
    sleep(20)
    [problem] = west.broker.mirror.problems()
    assert "acl remove" in problem.remedy
    grant(east, "deny * write topic *")
    sleep(20)
    assert not [*west.broker.mirror.problems()]


def test_printed_remedies_name_the_cluster(monkeypatch, capsys):
    monkeypatch.setattr(target, "typed", {"cluster": "west"})
    hints = ["'ottla user add dave'"]
    mirror_view.print_verification(Verification(differences=hints, notes=hints))
    topic = PromotedTopic(name="orders", is_failover=True, former_retention_ms=1)
    report = SwitchReport(topics=(topic,))
    mirror_switch._print_report_or_fail(
        report, mirror_switch._switch_lines(report, True), True, False
    )
    assert capsys.readouterr().out.count("--cluster west") == 3
