"""Who may list and undelete a deleted topic, in a cluster with real processes."""

from __future__ import annotations

from dataclasses import replace

import pytest

from ottla.client import Admin
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.testing import Cluster
from ottla.tools.apply.observer import _may_alter_cluster


def test_a_right_on_the_name_does_not_open_a_topic_that_another_user_deleted() -> None:
    with (
        Cluster(1, secure=True, settings={"ottla.topic.undelete.ms": 86_400_000}) as cluster,
        Admin(cluster.bootstrap, security=cluster.security) as admin,
    ):
        admin.create_topic("exports", 1)
        admin.delete_topic("exports")
        (foreign,) = admin.list_deleted_topics()
        admin.set_password("bob", "secret-of-bob")
        resource = ResourceType.TOPIC, PatternType.LITERAL, "exports"
        admin.create_acls([Acl(*resource, "User:bob", "*", Operation.ALL, AclPermission.ALLOW)])
        security = replace(cluster.security, user="bob", password="secret-of-bob")
        with Admin(cluster.bootstrap, security=security) as bob:
            assert _may_alter_cluster(admin)
            assert not _may_alter_cluster(bob)
            assert not bob.list_deleted_topics()
            with pytest.raises(ProtocolError) as raised:
                bob.undelete_topic(foreign)
            assert raised.value.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED
            bob.create_topic("exports", 1)
            bob.delete_topic("exports")
            (own,) = bob.list_deleted_topics()
            assert bob.undelete_topic(own).topic_id == own.topic_id != foreign.topic_id
        admin.undelete_topic(foreign, "exports-before")
