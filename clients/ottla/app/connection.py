"""Finds the cluster as the command line does, and derives the settings of librdkafka's clients.

Precedence: the settings on which the guarantees depend, the user's `config`, the defaults here.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Mapping
from typing import Any, Final

from ottla.app.cluster_watch import ClusterWatch
from ottla.app.codecs import SchemaRegistry
from ottla.app.log import RepeatFilter
from ottla.client.security import PASSWORD_MECHANISM, TOKEN_MECHANISM
from ottla.client.settings import redirects, target
from ottla.client.settings.cluster_settings import (
    ClusterSettings,
    from_variables,
    read_secret,
    security_of,
)
from ottla.core.errors import ConfigError

logger = logging.getLogger("ottla.app")
_library_logger = logging.getLogger("ottla.app.librdkafka")
# The user's `config` goes to both producers and consumers. Hide the warnings that each kind of
# client logs about the settings of the other kind.
_library_logger.addFilter(lambda entry: "will be ignored by this" not in entry.getMessage())
_library_logger.addFilter(RepeatFilter())


class DefaultPartitioner(str):
    """The name of a partitioner that the user has not chosen. Its tombstones are checked."""


_TOKEN_REFRESH_SECONDS: Final = 60
"""How long a token from a file is used before the file is read again."""
_COMMON_DEFAULTS: Final = {
    "socket.timeout.ms": 10_000,
    "socket.connection.setup.timeout.ms": 10_000,
    "socket.nagle.disable": True,
    "reconnect.backoff.max.ms": 1_000,
    "topic.metadata.refresh.interval.ms": 5_000,  # finds new topics, and abandons silent leaders
    "metadata.max.age.ms": 900_000,
}
_PRODUCER_DEFAULTS: Final = {
    "partitioner": DefaultPartitioner("murmur2_random"),  # the partitioner of the Java client
    "message.max.bytes": 64 * 2**20,  # high, so that the topic's limit applies
}
_CONSUMER_DEFAULTS: Final = {
    "auto.offset.reset": "earliest",
    "isolation.level": "read_committed",
    "allow.auto.create.topics": True,  # only when a listener starts; the cluster decides
    "fetch.queue.backoff.ms": 10,  # the default idles for a second whenever the queue is full
    "check.crcs": True,
    # A consumer of librdkafka 2.16 can deadlock when it returns to the bootstrap servers.
    # A listener replaces its consumer instead.
    "metadata.recovery.strategy": "none",
}
_CLASSIC_GROUP_DEFAULTS: Final = {
    "partition.assignment.strategy": "cooperative-sticky",
    "session.timeout.ms": 10_000,
    "heartbeat.interval.ms": 1_000,
}
_RESERVED_SETTINGS: Final = {
    "group.id": "the group is the name of the app, or group= of a listener",
    "enable.auto.commit": "the app commits each offset after its record is finished",
    "enable.idempotence": "the order of records depends on it",
    "transactional.id": "use exactly_once=True; the ids begin with the name of the group",
}
"""The settings that `config` must not contain, each with the reason."""


class Connection:
    """The settings for one cluster. Each method returns a new dictionary.

    The constructor raises ConfigError if `config` is wrong, or a file or variable that describes
    the cluster is wrong.
    """

    def __init__(self, name: str, bootstrap: str | None, config: Mapping[str, Any]) -> None:
        for setting in sorted(config.keys() & _RESERVED_SETTINGS):
            raise ConfigError(f"remove '{setting}' from config: {_RESERVED_SETTINGS[setting]}")
        # `target.typed` has the connection options from the command line.
        options = target.typed.copy()
        if explicit_bootstrap := bootstrap or config.get("bootstrap.servers"):
            options.pop("cluster", None)
            options["bootstrap"] = explicit_bootstrap
        local_settings = target.local_settings(target.data_folder())
        # `is_local` is whether the choice fell on the cluster of `ottla up` in this folder.
        cluster, is_local = target.choose(
            options,
            from_variables(redirects.regular_variables()),
            local_settings,
            target.named_cluster,
        )
        if is_local and (conflict := target.address_conflict(target.data_folder())):
            logger.warning("the app may use the wrong cluster: %s", conflict)
        security = {} if "security.protocol" in config else _security_settings(cluster)
        if "bootstrap" in cluster:
            self.bootstrap = cluster["bootstrap"]
        elif config.get("security.protocol", "plaintext").lower() != "plaintext":
            self.bootstrap = target.DEFAULT_BOOTSTRAP  # only librdkafka can log in with `config`
        else:
            identity = security_of(cluster, lambda _: "", logger.debug) if security else None
            self.bootstrap = target.default_bootstrap(identity)
        self._settings: dict[str, Any] = {
            **_COMMON_DEFAULTS,
            "client.id": name,
            "logger": _library_logger,
            **security,
            **config,
            "bootstrap.servers": self.bootstrap,
        }

    def watch(self, registry: SchemaRegistry) -> ClusterWatch:
        """Make `registry` forget its ids when a client with these settings loses the cluster."""
        watch = ClusterWatch(registry, self._settings)
        self._settings |= {"logger": watch, "error_cb": watch.on_error}
        return watch

    def common(self) -> dict[str, Any]:
        """Return the settings that all clients share, which suffice for an admin client.

        They are the address, the login and the user's `config`.
        """
        return dict(self._settings)

    def producer(self) -> dict[str, Any]:
        return {**_PRODUCER_DEFAULTS, **self._settings, "enable.idempotence": True}

    def consumer(self, group: str) -> dict[str, Any]:
        is_classic = self._settings.get("group.protocol", "classic") == "classic"
        return {
            **_CONSUMER_DEFAULTS,
            **(_CLASSIC_GROUP_DEFAULTS if is_classic else {}),
            **self._settings,
            "group.id": group,
            "enable.auto.commit": False,
            "enable.auto.offset.store": False,
        }


def _security_settings(cluster: ClusterSettings) -> dict[str, Any]:
    """Translate the user and the TLS files of a cluster into librdkafka's settings."""
    files = {
        "ssl.ca.location": cluster.get("tls_ca"),
        "ssl.certificate.location": cluster.get("tls_cert"),
        "ssl.key.location": cluster.get("tls_key", cluster["tls_cert"])
        if "tls_cert" in cluster
        else "",
    }
    settings: dict[str, Any] = {name: file for name, file in files.items() if file}
    transport = "SSL" if settings or cluster.get("tls") else "PLAINTEXT"
    if "user" in cluster:
        if "password_file" not in cluster:
            raise ConfigError(
                f"the user '{cluster['user']}' has no password; name a file that contains it with "
                "OTTLA_PASSWORD_FILE"
            )
        settings["sasl.mechanism"] = cluster.get("sasl_mechanism", PASSWORD_MECHANISM).upper()
        settings["sasl.username"] = cluster["user"]
        settings["sasl.password"] = read_secret(cluster["password_file"], logger.warning)
    elif "token_file" in cluster:
        path = cluster["token_file"]
        read_secret(path, logger.warning)
        settings["sasl.mechanism"] = TOKEN_MECHANISM
        settings["oauth_cb"] = lambda _: (
            read_secret(path, logger.debug),
            time.time() + _TOKEN_REFRESH_SECONDS,
        )
    prefix = "SASL_" if "sasl.mechanism" in settings else ""
    return {**settings, "security.protocol": prefix + transport}
