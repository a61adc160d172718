"""Apps on a secure cluster: how they find it, and what they do without a right."""

from __future__ import annotations

import asyncio

import pytest

from ottla.app import App, Sent
from ottla.client.admin import Admin
from ottla.core.errors import OttlaError
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.testing import Cluster
from tests.support.app.app_stories import Scene
from tests.support.waiting import async_wait_until

ALICE = {"sasl.username": "alice", "sasl.password": "a long password"}


def allowed(resource, prefix):
    return Acl(
        resource,
        PatternType.PREFIXED,
        prefix,
        "User:alice",
        "*",
        Operation.ALL,
        AclPermission.ALLOW,
    )


@pytest.fixture(scope="module")
def cluster():
    with Cluster(1, secure=True) as cluster:
        with Admin(cluster.bootstrap, security=cluster.security) as admin:
            admin.set_password(*ALICE.values())
            admin.create_acls(
                [allowed(ResourceType.TOPIC, "a-"), allowed(ResourceType.GROUP, "a-")]
            )
        yield cluster


def test_an_app_finds_the_secure_cluster_of_the_folder(cluster, monkeypatch):
    monkeypatch.setenv("OTTLA_DATA", str(cluster.directory))
    app = App("found")
    assert app.send_sync("found", 1, partition=0) == Sent("found", 0, 0)
    asyncio.run(app.stop())


def test_without_transactions_dead_letters_are_written_with_a_warning(cluster, caplog):
    scene = Scene(cluster.client_config, "a-plain", cluster.security)
    scene.fill([("k", "poison"), ("k", 1)])
    app, seen = scene.app(ALICE), []

    @app.listener(scene.name)
    def handle(n: int):
        seen.append(n)

    async def run():
        async with app:
            await async_wait_until(lambda: seen, pause_seconds=0.05)

    asyncio.run(run())
    assert [letter.value() for letter in scene.read(scene.dlt)] == [b"poison"]
    assert scene.committed() == 2
    assert "a crash can repeat a dead letter" in caplog.text
    assert "topic a-plain, partition 0, offset 0" in caplog.text


@pytest.mark.parametrize(
    ("config", "text"),
    [
        (ALICE, "exactly_once needs transactions.*begin with 'a-once-'"),
        ({**ALICE, "sasl.password": "wrong"}, "cannot log in"),
        ({"no.such": 1}, "config is wrong.*no.such"),
        ({"enable.auto.commit": True}, "remove 'enable.auto.commit'"),
    ],
)
def test_a_start_that_cannot_work_fails_with_the_reason(cluster, config, text):
    app = Scene(cluster.client_config, "a-once").app(config)
    app.listener("a-once", exactly_once=True)(lambda value: None)
    with pytest.raises(OttlaError, match=text):
        asyncio.run(app.start())
    assert not app.healthy()
