"""The HTTP API resets nothing if the cluster changes after the request has made its plan."""

from types import SimpleNamespace

import pytest

from broker.http.site.problems import Problem
from broker.web.api.groups import Reset, reset
from broker.web.groups import GroupWithOffsets
from ottla.client import Admin
from ottla.record.build import build_batch
from tests.support.client.fake_kafka import FakeKafka


def test_a_reset_is_refused_if_its_target_has_left_the_log(monkeypatch):
    kafka = FakeKafka()
    kafka.create("t", 1)
    kafka.append("t", 0, build_batch([(None, b"v", (), 1_000)] * 10))
    kafka.committed = {("t", 0): 8}
    plan_reset = GroupWithOffsets.plan_reset

    def plan_and_delete_records(*arguments):
        plan = plan_reset(*arguments)
        kafka.topics["t"][0].start_offset = 5
        return plan

    monkeypatch.setattr(GroupWithOffsets, "plan_reset", plan_and_delete_records)
    with Admin(kafka.bootstrap, options=kafka.options()) as admin:
        user = SimpleNamespace(
            admin=admin,
            cluster=admin.cluster,
            require=lambda *_: None,
            topic=admin.describe_topic,
            topics=lambda: [SimpleNamespace(name="t", partitions=1)],
        )
        call = SimpleNamespace(user=user, path={"group": "g"}, body=Reset(to="2", execute=True))
        with pytest.raises(Problem, match="offset 2 is outside t:0") as refusal:
            reset(call)
    assert (refusal.value.status, kafka.committed) == (409, {("t", 0): 8})
