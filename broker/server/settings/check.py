"""Validates a node's settings before the node opens its logs and listeners.

Settings that cannot work raise ConfigError. Settings that work but are dangerous, such as a
plaintext listener on a public address, produce warnings.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Callable, Iterator, Mapping
from functools import partial

from broker.api.network.proxy_protocol import TRUSTED_PROXIES_SETTING
from broker.api.network.settings import ClientListener
from broker.api.network.socket_buffers import size_warnings
from broker.api.security.sasl.issuers import check_oauth_settings
from broker.ports.addresses import ListenerAddress, has_placeholder, is_loopback, is_wildcard
from broker.rpc.tls import check_node_tls
from broker.server.settings import NodeSettings, admission
from broker.server.settings.addresses import check_addresses
from broker.server.settings.effect import no_effect_warnings
from broker.server.settings.exposure import decide_web_access_policy
from broker.server.settings.folders import check_archive_folder, check_folders
from ottla.core.configs.topic_configs import topic_configs_fault
from ottla.core.errors import ConfigError
from ottla.core.identifiers import uuid_from_text
from storage.process.setting_fields import LISTENER_PREFIX


def validate(settings: NodeSettings, *, tries_grpc: bool = False) -> list[str]:
    """Raise ConfigError for settings that cannot work, and return warnings of dangerous ones.

    With `tries_grpc`, the certificates for TLS between nodes are also tested with gRPC, as a
    starting node does. The process must not fork after it has used gRPC.
    """
    checks = _checks(settings, reads_files=True, tries_grpc=tries_grpc)
    warnings = list(settings.remarks)
    for check in checks:
        warnings.extend(check() or ())
    return warnings


def collect_validation_errors(settings: NodeSettings) -> list[str]:
    """Return the error of each failing check of `validate`. Checks that read files are skipped."""
    faults = []
    for check in _checks(settings, reads_files=False, tries_grpc=False):
        try:
            check()
        except ConfigError as error:
            faults.append(str(error))
    return faults


def _checks(
    settings: NodeSettings, *, reads_files: bool, tries_grpc: bool
) -> Iterator[Callable[[], list[str] | None]]:
    """Yield the checks. Each check raises ConfigError or returns its warnings."""
    for check in (
        _check_cluster_id,
        _check_topic_defaults,
        _require_non_empty_settings,
        _validate_identity,
    ):
        yield partial(check, settings)
    if settings.identity.is_broker:
        yield partial(_require_controllers, settings)
        yield partial(_validate_client_listeners, settings)
        listeners = []
        with contextlib.suppress(ConfigError):  # the previous check reports it
            listeners = settings.client_listeners()
        for listener in listeners:
            yield partial(_validate_client_listener, settings, listener, reads_files)
        if listeners:
            yield partial(admission.check_client_auth, settings)
            yield partial(admission.check_open_listeners, settings)
            yield partial(admission.shared_name_warnings, settings)
        yield settings.access.warnings
        yield partial(_validate_proxies, settings)
        yield settings.delegation_tokens.warnings
        yield partial(_check_groups, settings)
        yield partial(_check_group_protocols, settings)
    yield partial(_check_heartbeat_fits_lease, settings)
    yield partial(_validate_internal_listeners, settings, reads_files, tries_grpc)
    yield partial(_validate_http, settings, reads_files)
    yield partial(_check_advertised_internal, settings)
    yield partial(check_addresses, settings)
    yield partial(_ineffective_setting_warnings, settings)
    if reads_files:
        yield partial(check_folders, settings.identity)
        yield partial(check_archive_folder, settings)


def _ineffective_setting_warnings(settings: NodeSettings) -> list[str]:
    with contextlib.suppress(ConfigError):  # an earlier check reports it
        return no_effect_warnings(settings)
    return []


def _check_cluster_id(settings: NodeSettings) -> None:
    try:
        uuid_from_text(settings.cluster_id)
    except ValueError:
        raise ConfigError(
            f"cluster.id must be 22 characters of URL-safe base64, not '{settings.cluster_id}'; "
            "make one with 'ottla-server --new-cluster-id'"
        ) from None


def _check_topic_defaults(settings: NodeSettings) -> None:
    """Raise ConfigError if the defaults of topics or the settings of the audit log are invalid."""
    fault = topic_configs_fault(settings.control.topic_defaults)
    if fault is not None:
        raise ConfigError(f"defaults of topics: {fault}")
    fault = settings.audit.fault()
    if fault is not None:
        raise ConfigError(fault)


def _validate_identity(settings: NodeSettings) -> list[str]:
    warnings = []
    if settings.identity.rack is not None and has_placeholder(settings.identity.rack):
        warnings.append(
            f"broker.rack: '{settings.identity.rack}' is a placeholder that was not filled in: all "
            "brokers with it count as one rack"
        )
    if settings.identity.is_controller and settings.node_id not in settings.addresses.voters():
        raise ConfigError(
            f"node {settings.node_id} has the role controller but is not among "
            "controller.quorum.voters; add it as id@host:port of its raft.listener"
        )
    return warnings


def _require_controllers(settings: NodeSettings) -> None:
    if not settings.addresses.controllers():
        raise ConfigError(
            "controller.quorum.bootstrap.servers is empty; name the internal listeners of the "
            "controllers"
        )


def _check_groups(settings: NodeSettings) -> list[str]:
    if settings.groups.min_session_timeout_ms > settings.groups.max_session_timeout_ms:
        raise ConfigError(
            "group.min.session.timeout.ms must not exceed group.max.session.timeout.ms"
        )
    if settings.groups.share_heartbeat_interval_ms >= settings.groups.share_session_timeout_ms:
        raise ConfigError(
            "group.share.heartbeat.interval.ms must be below group.share.session.timeout.ms"
        )
    groups = settings.groups
    if groups.consumer_heartbeat_interval_ms >= groups.consumer_session_timeout_ms:
        return [
            "group.consumer.heartbeat.interval.ms is not below group.consumer.session.timeout.ms, "
            "so members expire between their heartbeats; lower the interval"
        ]
    return []


def _check_group_protocols(settings: NodeSettings) -> list[str]:
    name, groups = "group.coordinator.rebalance.protocols", settings.groups
    for protocol in groups.protocols:
        if protocol.lower() not in ("classic", "consumer", "share", "streams"):
            raise ConfigError(f"{name}: '{protocol}' is unknown; use classic, consumer and streams")
    if not groups.allows("classic"):
        raise ConfigError(f"{name}: the classic protocol cannot be turned off; add classic")
    return [
        f"{name} lacks {protocol}, so clients of that protocol get UNSUPPORTED_VERSION"
        for protocol in ("consumer", "streams")
        if not groups.allows(protocol)
    ]


def _check_heartbeat_fits_lease(settings: NodeSettings) -> None:
    if settings.control.heartbeat_ms * 2 > settings.controller.lease_ms:
        raise ConfigError(
            "broker.heartbeat.interval.ms must be at most half of broker.session.timeout.ms"
        )


def _validate_http(settings: NodeSettings, reads_files: bool) -> list[str]:
    warnings = []
    http = settings.addresses.http()
    token = settings.web.metrics_token
    if token is not None and not re.fullmatch(r"[!-~]{16,}", token.strip()):
        raise ConfigError(
            "http.metrics.token needs at least 16 ASCII characters, without spaces; make one with "
            "'openssl rand -hex 32'"
        )
    is_exposed = http and settings.web.exposes_metrics(is_loopback=is_loopback(http.host))
    if is_exposed and settings.access.has_authorizer and token is None:
        warnings.append(
            f"/metrics on {http} responds with 401, because the node has an authorizer and other "
            "machines can reach it; set http.metrics.token"
        )
    elif http is not None and not is_loopback(http.host) and token is None:
        warnings.append(
            f"http.listener on {http} is open to anyone who reaches it: names of topics and "
            "groups, and how much is written and read, can be seen there; set http.metrics.token"
        )
    if http is not None and settings.identity.is_broker and reads_files:
        warnings += decide_web_access_policy(settings).warnings
        admission.check_provider_logins_over_http(settings)
    return warnings


def _check_advertised_internal(settings: NodeSettings) -> None:
    internal = settings.addresses.advertised_internal()
    if settings.identity.is_broker and is_wildcard(internal.host):
        raise ConfigError(
            f"advertised.internal.listener: other nodes cannot dial '{internal}'; set it to a host "
            "name or address of this machine that they can reach"
        )


def _require_non_empty_settings(settings: NodeSettings) -> None:
    """Raise ConfigError if a required setting is empty.

    This can happen although the setting has a default: an empty environment variable, as from
    ``${NAME:-}``, overrides the default with an empty value.
    """
    required_values = {"process.roles": settings.identity.process_roles}
    if settings.identity.is_broker:
        required_values |= {
            "listeners": settings.addresses.listeners,
            "log.dirs": settings.identity.log_dirs,
        }
    if settings.identity.is_controller:
        required_values["metadata.log.dir"] = tuple(settings.identity.metadata_log_dir)
    for name, value in required_values.items():
        if not value:
            raise ConfigError(f"{name} is empty; give it a value, or leave it out for the default")


def _listeners_by_name(
    setting: str, listeners: list[ListenerAddress]
) -> dict[str, ListenerAddress]:
    by_name: dict[str, ListenerAddress] = {}
    for listener in listeners:
        if listener.name in by_name:
            raise ConfigError(
                f"{setting}: {by_name[listener.name].address} and {listener.address} are both "
                f"called {listener.name}; give one another name, and its protocol in "
                "listener.security.protocol.map"
            )
        by_name[listener.name] = listener
    return by_name


def _validate_proxies(settings: NodeSettings) -> list[str]:
    """Warn of listeners that trust every address as a proxy (a network with prefix length 0)."""
    return [
        f"{TRUSTED_PROXIES_SETTING}: listener {listener.name} trusts {network}, so every client "
        "can claim any address; name only the load balancers"
        for listener in settings.addresses.client_listeners()
        for network in settings.network.proxies.networks(
            settings.listener_overrides.get(listener.name, {})
        )
        if not network.prefixlen
    ]


def _validate_client_listeners(settings: NodeSettings) -> list[str]:
    """Check that the bound and the advertised client listeners fit together. Returns warnings."""
    bound = _listeners_by_name("listeners", settings.addresses.client_listeners())
    advertised = _listeners_by_name("advertised.listeners", settings.addresses.advertised())
    if "CONTROLLER" in bound.keys() - advertised.keys():
        raise ConfigError(
            "listeners names CONTROLLER, which is no listener of clients here: remove it from "
            "listeners; controllers are reached on internal.listener and raft.listener"
        )
    if advertised.keys() != bound.keys():
        raise ConfigError(
            f"advertised.listeners names {', '.join(advertised)} but listeners names "
            f"{', '.join(bound)}; the names must be the same"
        )
    for listener in advertised.values():
        if is_wildcard(listener.address.host):
            raise ConfigError(
                f"advertised.listeners: clients cannot connect to '{listener.address}'; set a host "
                "name or address of this machine that they can reach"
            )
    addresses = [listener.address for listener in advertised.values()]
    for address in addresses:
        if addresses.count(address) > 1:
            raise ConfigError(
                f"advertised.listeners: {address} stands for {addresses.count(address)} listeners; "
                "clients of both would reach the same one, so give each a port of its own"
            )
    # These two calls only parse their settings, and raise ConfigError if they are invalid.
    settings.client_tls.principal_rules()
    settings.access.super_principals()
    _check_listener_names(settings, bound)
    warnings = size_warnings(settings.network)
    if "CONTROLLER" in bound:
        warnings.append(
            "listeners: clients are served on the listener CONTROLLER; if only controllers should "
            "use it, remove it, since they speak on internal.listener and raft.listener"
        )
    return warnings


def _check_listener_names(settings: NodeSettings, bound: Mapping[str, ListenerAddress]) -> None:
    for name, values in settings.listener_overrides.items():
        if name not in bound:
            setting = f"{LISTENER_PREFIX}{name.lower()}.{next(iter(values))}"
            raise ConfigError(
                f"{setting}: there is no listener {name}; those of listeners are {', '.join(bound)}"
            )


def _validate_client_listener(
    settings: NodeSettings, listener: ClientListener, reads_files: bool
) -> list[str]:
    """Check the TLS and SASL settings of one client listener. Returns warnings."""
    bound, tls = listener.bound, listener.tls
    where = f"listener {bound.name} on {bound.address}"
    is_beyond_loopback = not is_loopback(bound.address.host)
    warnings = []
    # Called only for its ConfigError.
    tls.principal_rules()
    if bound.uses_sasl and not listener.sasl.mechanisms:
        raise ConfigError(
            f"listener {bound.name} uses SASL, but sasl.enabled.mechanisms is empty; name at least "
            "one mechanism"
        )
    if listener.accepts_tokens:
        warnings += check_oauth_settings(
            listener.sasl.oauth,
            bound.name,
            is_open=admission.is_listener_reached_by_others(settings, listener),
            reads_files=reads_files,
        )
    if bound.uses_tls:
        if not tls.certificate or not tls.key:
            raise ConfigError(
                f"listener {bound.name} uses {bound.security_protocol}: set "
                "ssl.certificate.location and ssl.key.location to PEM files, or to a key store"
            )
        if reads_files:
            _require_files("ssl", certificate=tls.certificate, key=tls.key, ca=tls.authority)
            warnings += tls.check(listener.advertised_host)
        has_login = bound.uses_sasl or listener.requires_certificate
        if is_beyond_loopback and not has_login and settings.access.has_authorizer:
            warnings.append(
                f"{where} encrypts, but does not authenticate clients: anyone who reaches it has "
                "the rights of User:ANONYMOUS; set ssl.client.auth=required and "
                "ssl.ca.location to admit known ones, or use SASL_SSL"
            )
    elif is_beyond_loopback:
        _check_plaintext_allowed(settings, f"listeners: {bound.name} on {bound.address}")
        if bound.uses_sasl:
            warnings.append(
                f"{where} does not encrypt: anyone on the way can read records, and passwords if "
                "clients use PLAIN; use SASL_SSL"
            )
        else:
            warnings.append(
                f"{where} is plaintext: anyone who reaches it can read, write and delete every "
                "topic"
            )
    return warnings


def _validate_internal_listeners(
    settings: NodeSettings, reads_files: bool, tries_grpc: bool
) -> list[str]:
    """Check the TLS between nodes, or that the listeners between nodes may use plaintext.

    Returns warnings.
    """
    certificate, key = settings.node_tls.certificate, settings.node_tls.key
    authority = settings.node_tls.authority
    migration = settings.node_tls.migration
    warnings = []
    if certificate and key and authority:
        if reads_files:
            _require_files("internal.ssl", certificate=certificate, key=key, ca=authority)
            warnings += check_node_tls(
                settings.node_tls, settings.local_node_for_tls(), tries_grpc=tries_grpc
            )
        # While a cluster migrates to TLS, the listeners may still accept plaintext.
        if migration == "none":
            return warnings
    elif (
        certificate or key or authority or settings.node_tls.revocation_list or migration != "none"
    ):
        raise ConfigError(
            "TLS between nodes needs all of internal.ssl.certificate.location, "
            "internal.ssl.key.location and internal.ssl.ca.location"
        )
    bound = {"internal.listener": settings.addresses.internal()}
    if settings.identity.is_controller:
        bound["raft.listener"] = settings.addresses.raft()
    for name, address in bound.items():
        if not is_loopback(address.host):
            _check_plaintext_allowed(settings, f"{name} on {address}")
            warnings.append(
                f"{name} on {address} accepts plaintext: anyone who reaches it can pose as a node "
                "and change or destroy the cluster's data"
            )
    return warnings


def _require_files(prefix: str, **paths: str | None) -> None:
    """Raise ConfigError if a file does not exist.

    Other faults of a file, such as its permissions, are reported when it is read.
    """
    for kind, path in paths.items():
        try:
            if path:
                os.stat(path)
        except FileNotFoundError:
            raise ConfigError(
                f"{prefix}.{kind}.location: cannot read {path}: it does not exist; correct the "
                "path, or issue a certificate for this node ('ottla certs') and copy or mount it"
            ) from None
        except OSError:
            continue


def _check_plaintext_allowed(settings: NodeSettings, what: str) -> None:
    if not settings.addresses.allow_plaintext:
        raise ConfigError(
            f"{what} is beyond loopback and without TLS; configure certificates, bind 127.0.0.1, "
            "or set allow.plaintext=true if every machine on that network may be trusted"
        )
