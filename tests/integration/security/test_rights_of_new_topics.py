"""Rights on a broker whose metadata is behind (SAFETY.md, rule 26), with real processes."""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from ottla.client import Admin
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.testing import Cluster

READ = Acl(
    ResourceType.TOPIC,
    PatternType.PREFIXED,
    "orders-",
    "User:reader",
    "*",
    Operation.READ,
    AclPermission.ALLOW,
)


def delete_until_known(reader: Admin, name: str, has_tried: threading.Event) -> ErrorCode:
    while True:
        try:
            reader.delete_topic(name)
        except ProtocolError as error:
            if error.code is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                return error.code
        else:
            return ErrorCode.NONE
        finally:
            has_tried.set()


def test_a_reader_cannot_delete_a_topic_while_it_is_created() -> None:
    names = [f"orders-{number}" for number in range(5)]
    with (
        ThreadPoolExecutor(1) as pool,
        Cluster(secure=True) as cluster,
        Admin(cluster.bootstrap, security=cluster.security) as admin,
    ):
        admin.set_password("reader", "secret-of-reader")
        admin.create_acls([READ])
        identity = replace(cluster.security, user="reader", password="secret-of-reader")
        with Admin(cluster.bootstrap, security=identity) as reader:
            for name in names:
                has_tried = threading.Event()
                outcome = pool.submit(delete_until_known, reader, name, has_tried)
                assert has_tried.wait(60)
                admin.create_topic(name, 1)
                assert outcome.result(60) is ErrorCode.TOPIC_AUTHORIZATION_FAILED
        assert len(admin.list_topics()) == len(names)
