"""The cluster of the scenarios about access control, and the users of their programs.

Each program has a user of its own. The user may write to the topic `PREFIX-open`, and read it in
the group `PREFIX-open`. The user may only describe the topic and the group `PREFIX-closed`, so that
the refusal comes from the request that writes, reads or joins, not from the search for the leader.
"""

from __future__ import annotations

import contextlib
import secrets
import tempfile
from pathlib import Path
from typing import Self

from ottla.client.admin import Admin
from ottla.client.producer import Producer
from ottla.core.security.acls import (
    WILDCARD,
    Acl,
    AclPermission,
    Operation,
    PatternType,
    ResourceType,
)
from ottla.testing import Cluster
from ottla.tools.local.plan import CERTIFICATES
from tests.support.security.identity_provider import AUDIENCE, ISSUER, IdentityProvider

RIGHTS = (
    (ResourceType.TOPIC, "open", Operation.WRITE),
    (ResourceType.TOPIC, "open", Operation.READ),
    (ResourceType.GROUP, "open", Operation.READ),
    (ResourceType.TOPIC, "closed", Operation.DESCRIBE),
    (ResourceType.GROUP, "closed", Operation.DESCRIBE),
)
SECONDS_MAX = 20.0


class SecureCluster:
    """Three brokers with SASL_SSL, SCRAM-SHA-512 and OAUTHBEARER. A context manager."""

    cluster: Cluster

    def __init__(self) -> None:
        self._provider = IdentityProvider()
        self._opened = contextlib.ExitStack()

    def __enter__(self) -> Self:
        with contextlib.ExitStack() as opened:
            self._folder = Path(opened.enter_context(tempfile.TemporaryDirectory()))
            keys = self._folder / "keys.json"
            keys.write_bytes(self._provider.key_set())
            settings = {
                "auto.create.topics.enable": False,
                "sasl.enabled.mechanisms": "SCRAM-SHA-512,PLAIN,OAUTHBEARER",
                "sasl.oauthbearer.jwks.endpoint.url": str(keys),
                "sasl.oauthbearer.expected.issuer": ISSUER,
                "sasl.oauthbearer.expected.audience": AUDIENCE,
            }
            self.cluster = opened.enter_context(Cluster(settings=settings, secure=True))
            self._opened = opened.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._opened.close()

    def admit(self, prefix: str) -> dict[str, str]:
        """Create the user and the topics of a program. The variables with which it connects."""
        password = secrets.token_urlsafe()
        token = self._folder / f"{prefix}.token"
        token.write_text(self._provider.token(prefix), "utf-8")
        bootstrap, security = self.cluster.bootstrap, self.cluster.security
        with Admin(bootstrap, timeout_seconds=SECONDS_MAX, security=security) as admin:
            admin.set_password(prefix, password)
            admin.create_acls(
                [
                    Acl(
                        kind,
                        PatternType.LITERAL,
                        f"{prefix}-{name}",
                        f"User:{prefix}",
                        WILDCARD,
                        operation,
                        AclPermission.ALLOW,
                    )
                    for kind, name, operation in RIGHTS
                ]
            )
            for name in ("open", "closed"):
                admin.create_topic(f"{prefix}-{name}", 3, 3)
        with Producer(bootstrap, security=security) as producer:
            producer.send(f"{prefix}-closed", b"not for this user")
        return {
            "KAFKA_USER": prefix,
            "KAFKA_PASSWORD": password,
            "KAFKA_CA_FILE": str(self.cluster.directory / CERTIFICATES / "ca.pem"),
            "KAFKA_TOKEN_FILE": str(token),
        }
