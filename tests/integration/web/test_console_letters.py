"""A retry in the console sends what its plan showed, once. The pages state only what they know."""

import os
import signal
import socket
from urllib.parse import urlencode

import pytest

from ottla.client import Admin, ClientOptions, Producer, TransactionalProducer
from ottla.core.errors import OttlaError
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.dead_letters.headers import dead_letter_headers
from ottla.dead_letters.retry import TRANSACTION_LETTERS_MAX, Report, Selection, retry
from ottla.protocol.api import ApiKey
from ottla.testing import Cluster
from tests.support.http import web
from tests.support.http.console_records import (
    add_letters,
    committed_values,
    confirmation_of,
    dead_letters,
)
from tests.support.http.web import text_of
from tests.support.kafka.proxy import HOST, KafkaProxy
from tests.support.waiting import wait_until


@pytest.fixture(scope="module")
def cluster():
    with Cluster(brokers=1) as cluster:
        yield cluster
        web.check_no_errors(cluster)


def retry_url(topic):
    return f"/console/dead-letters/{topic}.dlt/retry"


def wait_for_values(cluster, topic, values):
    wait_until(lambda: len(committed_values(cluster, topic)) >= len(values))
    assert committed_values(cluster, topic) == values


def test_a_plan_is_sent_once_although_the_web_process_restarts(cluster, http):
    topic = dead_letters(cluster, "a", "b")
    form = confirmation_of(http.get(retry_url(topic)))
    for status in (303, 409):
        (pid,) = web.processes_of(cluster.pid(1))
        os.kill(pid, signal.SIGKILL)
        wait_until(lambda pid=pid: pid not in web.processes_of(cluster.pid(1)))
        wait_until(lambda: http.get("/console/dead-letters").is_success)
        add_letters(cluster, topic, "later", first_offset=status)
        assert http.post(retry_url(topic), data=form).status_code == status
    wait_for_values(cluster, topic, [0, 1])


def test_a_plan_of_which_one_letter_is_retried_sends_nothing_and_shows_the_new_plan(cluster, http):
    topic = dead_letters(cluster, "a", "b", "c")
    url = retry_url(topic)
    form = confirmation_of(http.get(url))
    http.post(url, data=confirmation_of(http.get(f"{url}?letters=0:1")))
    page = http.post(url, data=form)
    assert page.status_code == 409
    assert "Nothing was sent this time" in text_of(page)
    wait_for_values(cluster, topic, [1])
    wait_until(lambda: confirmation_of(http.post(url, data=form))["letters"] == "0:0,0:2")


def test_a_plan_does_not_apply_to_other_letters_at_the_same_offsets(cluster, http):
    topic = dead_letters(cluster, "a")
    form = confirmation_of(http.get(retry_url(topic)))
    with Admin(cluster.bootstrap) as admin:
        admin.delete_topic(f"{topic}.dlt")
        admin.create_topic(f"{topic}.dlt", 1)
    add_letters(cluster, topic, "a", first_offset=7)
    assert http.post(retry_url(topic), data=form).status_code == 409
    assert committed_values(cluster, topic) == []


def test_a_plan_does_not_apply_to_a_destination_that_was_created_again(cluster, http):
    topic = dead_letters(cluster, "a")
    form = confirmation_of(http.get(retry_url(topic)))
    with Admin(cluster.bootstrap) as admin:
        admin.delete_topic(topic)
        admin.create_topic(topic, 1)
    page = http.post(retry_url(topic), data=form)
    assert page.status_code == 409
    assert f"topic '{topic}' was deleted and created again" in text_of(page)
    assert committed_values(cluster, topic) == []


def test_a_retry_that_fails_halfway_counts_the_records_that_it_has_sent(cluster, http):
    topic = dead_letters(cluster, *["a"] * TRANSACTION_LETTERS_MAX)
    origin = {"topic": topic, "partition": 0, "offset": 900, "timestamp_ms": None, "group": "g"}
    with Producer(cluster.bootstrap) as producer:
        headers = dead_letter_headers([], ValueError("large"), **origin)
        producer.send(f"{topic}.dlt", os.urandom(200_000), headers=headers)
    limit = {"max.message.bytes": "100000"}
    web.ok(http.patch(f"/v1/topics/{topic}", json={"settings": limit}))
    page = http.post(retry_url(topic), data=confirmation_of(http.get(retry_url(topic))))
    assert page.is_error
    assert f"confirmed as sent: {TRANSACTION_LETTERS_MAX}. The letters of unsent" in text_of(page)
    wait_for_values(cluster, topic, [*range(TRANSACTION_LETTERS_MAX)])


def test_each_record_is_sent_once_if_the_browser_disconnects_during_a_retry(cluster, http):
    topic = dead_letters(cluster, *["a"] * 1_000)
    url = retry_url(topic)
    form = confirmation_of(http.get(url))
    request = http.build_request("POST", url, data=form)
    head = "".join(f"{name}: {value}\r\n" for name, value in request.headers.items())
    with socket.create_connection((request.url.host, request.url.port)) as connection:
        connection.sendall(f"POST {url} HTTP/1.1\r\n{head}\r\n{urlencode(form)}".encode())
        wait_until(lambda: committed_values(cluster, topic))
    assert http.post(url, data=form).status_code == 409

    def is_finished():
        page = http.get(url)
        if "Send them again" in page.text:
            http.post(url, data=confirmation_of(page))
        return "No record would be sent" in page.text

    wait_until(is_finished)
    wait_for_values(cluster, topic, [*range(1_000)])


class CommitLosingProxy(KafkaProxy):
    """Cuts all connections in place of the next `losses` responses to EndTxn."""

    losses = 0

    def _response(self, frame, asked):
        if asked[0][0] is ApiKey.END_TXN and self.losses:
            self.losses -= 1
            self.cut()
        if asked[0][0] is ApiKey.FIND_COORDINATOR:
            ports = self._broker_port, self._port
            frame = frame.replace(*(HOST.encode() + port.to_bytes(4) for port in ports))
        return super()._response(frame, asked)


def test_a_retry_continues_after_its_connection_breaks_during_a_commit(cluster):
    topic, report = dead_letters(cluster, "a", "b"), Report()
    with CommitLosingProxy(cluster.bootstrap) as proxy:
        proxy.losses = 1
        retry(proxy.bootstrap, ClientOptions(), Selection(f"{topic}.dlt"), report, execute=True)
    assert (report.sent.total(), report.unconfirmed, proxy.losses) == (2, 0, 0)
    wait_for_values(cluster, topic, [0, 1])


def test_a_commit_without_any_response_is_reported_as_unknown_and_is_not_repeated(cluster):
    topic, first, second = dead_letters(cluster, "a", "b"), Report(), Report()
    selection, options = Selection(f"{topic}.dlt"), ClientOptions(timeout_ms=5_000)
    with CommitLosingProxy(cluster.bootstrap) as proxy:
        proxy.losses = 1_000_000
        with pytest.raises(OttlaError):
            retry(proxy.bootstrap, options, selection, first, execute=True)
    assert (first.sent.total(), first.unconfirmed) == (0, 2)
    retry(cluster.bootstrap, ClientOptions(), selection, second, execute=True)
    assert second == Report()
    wait_for_values(cluster, topic, [0, 1])


def test_letters_behind_an_open_transaction_are_not_reported_as_none(cluster, http):
    topic = dead_letters(cluster)
    with TransactionalProducer(cluster.bootstrap, transactional_id=topic) as producer:
        producer.init_transactions()
        producer.begin()
        producer.send(f"{topic}.dlt", b"open")
        producer.flush()
        add_letters(cluster, topic, "hidden")
        assert f"{topic}.dlt 0+" in text_of(http.get("/console/dead-letters"))
        assert "No such letter waits" not in http.get(f"/console/dead-letters/{topic}.dlt").text


def test_letters_that_a_user_may_not_read_are_unknown():
    with Cluster(brokers=1, secure=True) as cluster:
        with Admin(cluster.bootstrap, security=cluster.security) as admin:
            admin.set_password("alice", "a long password")
            for name, operation in (
                ("hidden.dlt", Operation.DESCRIBE),
                ("open.dlt", Operation.READ),
            ):
                admin.create_topic(name, 1)
                entry = (
                    PatternType.LITERAL,
                    name,
                    "User:alice",
                    "*",
                    operation,
                    AclPermission.ALLOW,
                )
                admin.create_acls([Acl(ResourceType.TOPIC, *entry)])
        with web.client(cluster) as http:
            wait_until(lambda: web.log_in(http, "alice", "a long password").is_redirect)
            wait_until(lambda: "open.dlt 0" in text_of(http.get("/console/dead-letters")))
            assert "hidden.dlt unknown" in text_of(http.get("/console/dead-letters"))
            assert "includes finished letters" in http.get("/console/dead-letters/open.dlt").text
            overview = text_of(http.get("/console/"))
            assert "that you may not read: 1" in overview
            assert "All is well" not in overview
