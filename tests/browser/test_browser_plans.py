"""The console applies no reset whose plan has become stale while the page was open."""

import pytest

from ottla.client import Admin, Producer
from tests.support.http import web
from tests.support.waiting import wait_until


def fill(cluster, topic, count):
    with Producer(cluster.bootstrap) as producer:
        for _ in range(count):
            producer.send(topic, b"x", partition=0)


@pytest.fixture
def admin(cluster, topic):
    """The group with the topic's name has read 8 of the 10 records in partition 0."""
    fill(cluster, topic, 10)
    with Admin(cluster.bootstrap) as admin:
        admin.set_offsets(topic, {(topic, 0): 8})
        yield admin


def apply_plan(page):
    with page.expect_navigation():
        page.get_by_role("button", name="Apply this plan").click()
    return page.get_by_role("main").inner_text()


def test_earliest_is_the_log_start_when_the_plan_is_applied(page, admin, topic):
    page.goto(f"/console/group/reset?id={topic}&to=earliest")
    admin.delete_records({(topic, 0): 5})
    assert "The offsets are reset" in apply_plan(page)
    assert admin.committed_offsets(topic) == {(topic, 0): 5, (topic, 1): 0, (topic, 2): 0}


def test_a_time_whose_records_are_deleted_gets_a_new_plan(page, admin, topic):
    page.goto(f"/console/group/reset?id={topic}&to=-1h")
    admin.delete_records({(topic, 0): 5})
    assert "whose log starts at 5" in apply_plan(page)
    assert admin.committed_offsets(topic) == {(topic, 0): 8}
    assert "The offsets are reset" in apply_plan(page)
    assert admin.committed_offsets(topic) == {(topic, 0): 5, (topic, 1): 0, (topic, 2): 0}


def test_a_topic_that_is_created_again_gets_a_new_plan(page, cluster, http, admin, topic):
    other = cluster.fresh_topic(partitions=1)
    fill(cluster, other, 4)
    page.goto(f"/console/group/reset?id={topic}&topic={other}&to=latest")
    admin.delete_topic(other)
    admin.create_topic(other, 1)
    # The old target is inside the new log, so only the topic's id reveals the change.
    fill(cluster, other, 6)
    plan_url = f"/console/group/reset?id={topic}&topic={other}&to=latest"
    wait_until(lambda: f"{other} 0 – 6 " in web.text_of(http.get(plan_url)))
    assert "created again" in apply_plan(page)
    assert (other, 0) not in admin.committed_offsets(topic)
    apply_plan(page)
    assert admin.committed_offsets(topic)[other, 0] == 6


def test_a_commit_in_another_topic_gets_a_new_plan_for_all_topics(page, cluster, admin, topic):
    other = cluster.fresh_topic(partitions=1)
    fill(cluster, other, 4)
    page.goto(f"/console/group/reset?id={topic}&to=earliest")
    admin.set_offsets(topic, {(other, 0): 3})
    text = apply_plan(page)
    assert "offsets have changed" in text
    assert other in text
    apply_plan(page)
    assert admin.committed_offsets(topic) == {(topic, i): 0 for i in range(3)} | {(other, 0): 0}
