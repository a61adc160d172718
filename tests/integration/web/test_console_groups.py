"""A form of a group's page changes only the state that the page showed, and only once."""

import html
import re

import pytest

from ottla.client import Admin, Producer
from tests.support.client.command_line import ottla
from tests.support.http import web
from tests.support.waiting import wait_until


@pytest.fixture
def admin(cluster, topic):
    """The group with the topic's name has read 3 of the 10 records in partition 0."""
    with Producer(cluster.bootstrap) as producer:
        for _ in range(10):
            producer.send(topic, b"x", partition=0)
    with Admin(cluster.bootstrap) as admin:
        admin.set_offsets(topic, {(topic, 0): 3})
        yield admin


def hidden_fields(page):
    form = page.text.partition("<main")[2].partition('<form method="post"')[2]
    fields = re.findall(r'type="hidden" name="(\w+)" value="([^"]*)"', form)
    return {name: html.unescape(value) for name, value in fields}


@pytest.mark.parametrize("target", ["earliest", "latest", "%2B2", "offset 8", "skip one"])
def test_a_reset_is_refused_if_the_offsets_have_changed(http, admin, topic, target):
    url = f"/console/group/reset?id={topic}&to={target}"
    form = hidden_fields(http.get(url))
    admin.set_offsets(topic, {(topic, 0): 6})
    refusal = http.post(url, data=form)
    assert refusal.status_code == 409
    assert f"{topic} 0 6 " in web.text_of(refusal)
    assert admin.committed_offsets(topic) == {(topic, 0): 6}


def test_a_plan_that_is_sent_twice_skips_one_record(http, admin, topic):
    url = f"/console/group/reset?id={topic}&to=skip one"
    form = hidden_fields(http.get(url))
    assert [http.post(url, data=form).status_code for _ in range(2)] == [303, 303]
    assert admin.committed_offsets(topic) == {(topic, 0): 4}


def test_nothing_is_skipped_if_the_group_has_read_to_the_end(http, admin, topic):
    url = f"/console/group/reset?id={topic}&to=skip one"
    form = hidden_fields(http.get(url))
    admin.set_offsets(topic, {(topic, 0): 10})
    assert "Nothing is skipped" in web.text_of(http.post(url, data=form))
    assert admin.committed_offsets(topic) == {(topic, 0): 10}


def test_a_deletion_that_is_sent_twice_succeeds(http, admin, topic):
    url = f"/console/group?id={topic}"
    form = {**hidden_fields(http.get(url)), "confirm": "on"}
    assert [http.post(url, data=form).status_code for _ in range(2)] == [303, 303]
    assert topic not in [group.group_id for group in admin.list_groups()]


def test_the_page_after_a_reset_has_the_command_that_undoes_it(cluster, http, admin, topic):
    url = f"/console/group/reset?id={topic}&topic={topic}&to=latest"
    location = http.post(url, data=hidden_fields(http.get(url))).headers["location"]
    assert len(admin.committed_offsets(topic)) > 1
    command = re.search(r"<code>ottla (group reset-offsets .*?)</code>", http.get(location).text)
    ottla(cluster.bootstrap, html.unescape(command[1]))
    assert admin.committed_offsets(topic) == {(topic, 0): 3}
    assert "no longer has the offsets" in web.text_of(http.get(f"{location}0"))


def test_new_records_and_commits_elsewhere_leave_a_plan_valid(cluster, http, admin, topic):
    url = f"/console/group/reset?id={topic}&topic={topic}&partition=0&to=latest"
    form = hidden_fields(http.get(url))
    with Producer(cluster.bootstrap) as producer:
        producer.send(topic, b"x", partition=0)
    admin.set_offsets(topic, {(topic, 1): 0})
    assert http.post(url, data=form).status_code == 303
    assert admin.committed_offsets(topic) == {(topic, 0): 10, (topic, 1): 0}


def test_a_reset_of_a_whole_topic_is_refused_if_the_topic_has_grown(http, admin, topic):
    url = f"/console/group/reset?id={topic}&topic={topic}&to=earliest"
    form = hidden_fields(http.get(url))
    admin.create_partitions(topic, 4)
    wait_until(lambda: f"{topic} 3 " in web.text_of(http.get(url)))
    assert "partitions of topic" in web.text_of(http.post(url, data=form))
    assert admin.committed_offsets(topic) == {(topic, 0): 3}


def test_a_share_group_is_not_reset_to_an_offset_that_is_deleted(http, admin, topic):
    group = f"{topic}-workers"
    admin.set_share_offsets(group, {(topic, 0): 8})
    url = f"/console/group/reset?id={group}&to=offset 2"
    form = hidden_fields(http.get(url))
    admin.delete_records({(topic, 0): 5})
    refusal = http.post(url, data=form)
    assert "whose log starts at 5" in web.text_of(refusal)
    assert http.post(url, data=hidden_fields(refusal)).status_code == 303
    assert admin.share_offsets(group)[topic, 0].start_offset == 5


@pytest.mark.parametrize("basis", ["", "[]", '{"topics":{"t":{}}}'])
def test_a_form_without_a_valid_basis_resets_nothing(http, admin, topic, basis):
    url = f"/console/group/reset?id={topic}&to=latest"
    assert http.post(url, data={**hidden_fields(http.get(url)), "basis": basis}).status_code == 409
    assert admin.committed_offsets(topic) == {(topic, 0): 3}


def test_a_group_is_not_deleted_if_its_offsets_have_changed(http, admin, topic):
    url = f"/console/group?id={topic}"
    form = {**hidden_fields(http.get(url)), "confirm": "on"}
    admin.set_offsets(topic, {(topic, 1): 0})
    assert http.post(url, data=form).status_code == 409


def test_the_page_marks_an_offset_outside_its_log(http, admin, topic):
    admin.delete_records({(topic, 0): 5})
    assert "Outside the log in 1 partition" in web.text_of(http.get(f"/console/group?id={topic}"))


def test_a_setting_does_not_reach_a_topic_that_is_created_again(http, admin, topic):
    url = f"/console/topics/{topic}/settings?edit=segment.ms"
    form = hidden_fields(http.get(url))
    admin.delete_topic(topic)
    admin.create_topic(topic, 1)
    wait_until(lambda: hidden_fields(http.get(url)).get("basis") not in (None, form["basis"]))
    assert "created again" in web.text_of(http.post(url, data={**form, "value": "1 d"}))


def test_a_form_does_not_overwrite_a_setting_that_has_changed_since_it_was_opened(http, topic):
    url = f"/console/topics/{topic}/settings?edit=max.message.bytes"
    form = hidden_fields(http.get(url))
    web.ok(http.patch(f"/v1/topics/{topic}", json={"settings": {"max.message.bytes": "777"}}))
    wait_until(lambda: hidden_fields(http.get(url))["shown"] == "777")
    refusal = http.post(url, data={**form, "value": "2 MB"})
    assert refusal.status_code == 409
    assert "max.message.bytes was set to 777" in web.text_of(refusal)
    assert http.post(url, data={**hidden_fields(refusal), "value": "2 MB"}).status_code == 303


def test_a_reset_of_all_topics_covers_a_partition_without_an_offset(http, admin, topic):
    def planned(**fields):
        return web.ok(http.post(f"/v1/groups/{topic}/reset", json={"to": "latest", **fields}))

    assert planned() == planned(topic=topic)


def test_the_form_of_a_deleted_record_does_not_offer_to_open_it_again(http, admin, topic):
    url = f"/console/topics/{topic}/produce?copy=0:3"
    form = hidden_fields(http.get(url))
    admin.delete_records({(topic, 0): 5})
    text = web.text_of(http.post(url, data=form))
    assert "has no record at offset 3" in text
    assert "Open the form again" not in text
