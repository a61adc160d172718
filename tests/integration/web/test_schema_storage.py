"""The schema registry and its topic: creation, taking over, other writers, and deletion."""

import contextlib
import json

import pytest

from ottla.client.admin import Admin
from ottla.client.producer import Producer
from ottla.client.transactional_producer import TransactionalProducer
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.join_group_request import JoinGroupRequest, JoinGroupRequestProtocol
from ottla.protocol.messages.join_group_response import JoinGroupResponse
from ottla.protocol.messages.leave_group_request import LeaveGroupRequest, MemberIdentity
from ottla.protocol.messages.leave_group_response import LeaveGroupResponse
from ottla.testing import Cluster
from tests.support.cluster.shell import run_in_child
from tests.support.http import web
from tests.support.http.numbered_schemas import avro, register, schema_record
from tests.support.http.web import ok
from tests.support.waiting import wait_until

TOPIC = "_schemas"


@pytest.fixture(scope="module")
def cluster():
    settings = {
        "http.schemas.ignored.groups": "elsewhere",
        "group.initial.rebalance.delay.ms": 0,
        "ottla.topic.undelete.ms": 3_600_000,
        "offsets.topic.num.partitions": 1,
        "transaction.state.log.num.partitions": 1,
    }
    with Cluster(brokers=1, settings=settings) as cluster:
        yield cluster
        web.check_no_errors(cluster)


@pytest.fixture
def admin(cluster):
    with Admin(cluster.bootstrap) as admin:
        yield admin
        if TOPIC in [one.name for one in admin.list_topics()]:
            admin.delete_topic(TOPIC)


def produce(cluster, *records):
    with Producer(cluster.bootstrap, compression="gzip") as producer:
        for key, value in records:
            producer.send(TOPIC, value, key, partition=0)


def test_the_first_write_creates_the_topic_and_the_registry_follows_its_deletion(http, admin):
    assert ok(http.get("/subjects")) == []
    assert admin.list_topics() == []
    assert ok(register(http, "a", 1))["id"] == 1
    assert len(admin.describe_topic(TOPIC).partitions) == 1
    admin.delete_topic(TOPIC)
    [deleted] = admin.list_deleted_topics()[-1:]
    assert http.get("/schemas/ids/1").status_code == 404
    assert ok(register(http, "b", 2))["id"] == 1
    admin.delete_topic(TOPIC)
    admin.undelete_topic(deleted)
    assert ok(http.get("/subjects")) == ["a"]
    assert json.loads(ok(http.get("/schemas/ids/1"))["schema"]) == avro(1)


def test_the_command_line_deletes_the_topic_only_with_execute(cluster, http, admin):
    ok(register(http, "a", 1))
    done = run_in_child("topic", "delete", TOPIC, "--bootstrap", cluster.bootstrap, code=1)
    assert "--execute" in done.error
    assert ok(http.get("/subjects")) == ["a"]


def test_a_topic_is_taken_over_without_its_invalid_and_aborted_records(cluster, http, admin):
    admin.create_topic(TOPIC, 1, configs={"cleanup.policy": "compact"})
    produce(cluster, (b"junk", b"junk"), *map(schema_record, range(1, 3_001)))
    with TransactionalProducer(cluster.bootstrap, transactional_id="mirror") as producer:
        producer.init_transactions()
        for number, end in ((4_000, producer.abort), (3_001, producer.commit)):
            producer.begin()
            producer.send(TOPIC, *schema_record(number)[::-1])
            producer.flush()
            end()
    wait_until(lambda: len(ok(http.get("/subjects"))) == 3_001)
    assert ok(register(http, "other", 77))["id"] == 77
    assert ok(register(http, "new", 0))["id"] == 3_002
    wait_until(lambda: "offset 0" in cluster.log(1))


@pytest.mark.parametrize(
    ("partitions", "policy", "remedy"),
    [(1, "delete", "cleanup.policy=compact"), (2, "compact", "2 partitions")],
)
def test_a_topic_that_could_lose_an_id_is_only_read(
    cluster, http, admin, partitions, policy, remedy
):
    admin.create_topic(TOPIC, partitions, configs={"cleanup.policy": policy})
    produce(cluster, schema_record(1))
    assert remedy in register(http, "a", 2).json()["message"]
    assert ok(http.get("/subjects")) == ["s1"]


def test_the_registry_only_reads_while_another_one_is_running(cluster, http, admin):
    admin.create_topic(TOPIC, 1, configs={"cleanup.policy": "compact"})
    with registry_member(cluster, "elsewhere"):
        assert ok(register(http, "a", 0))["id"] == 1
        with registry_member(cluster, "registries"):
            produce(cluster, schema_record(5))
            refusal = register(http, "b", 1).json()
            assert refusal["error_code"] == 42205
            assert "group 'registries'" in refusal["message"]
            assert ok(register(http, "s5", 5))["id"] == 5
        assert ok(register(http, "b", 1))["id"] == 6


@contextlib.contextmanager
def registry_member(cluster, group_id):
    """Join a group as a schema registry does."""
    with Admin(cluster.bootstrap) as admin:
        admin.committed_offsets(group_id)  # waits for the coordinator
        admin.cluster.refresh([])
        connection = admin.cluster.connection(1)
        join = JoinGroupRequest(
            group_id=group_id,
            session_timeout_ms=60_000,
            rebalance_timeout_ms=60_000,
            protocol_type="sr",
            protocols=[JoinGroupRequestProtocol(name="v0", metadata=b"{}")],
        )
        for _ in range(2):  # the first response assigns the member id
            response = connection.request(ApiKey.JOIN_GROUP, join, JoinGroupResponse)
            join.member_id = response.member_id
        assert not response.error_code
        yield
        leave = LeaveGroupRequest(
            group_id=group_id, members=[MemberIdentity(member_id=join.member_id)]
        )
        connection.request(ApiKey.LEAVE_GROUP, leave, LeaveGroupResponse)
