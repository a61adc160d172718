"""The job before each install, upgrade and rollback. If it fails, Helm changes nothing."""

from __future__ import annotations

import json
import random
import re
import secrets
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from typing import Any

from ottla.core.errors import ConfigError, OttlaError
from ottla.core.identifiers import random_uuid, uuid_text
from ottla.tools.deploy.topic_defaults import data_loss_from_new_defaults
from ottla_server import add_to_path
from ottla_server.kubernetes.api import Api
from ottla_server.kubernetes.certificates import issue
from ottla_server.kubernetes.release import Release


def _fetch_brokers_with_replicas() -> set[int]:
    from ottla.cli.options.common import admin

    with admin(None, timeout=60) as client:
        topics = client.list_topics(internal=True)
    return {
        broker_id
        for topic in topics
        for partition in topic.partitions
        for broker_id in partition.replicas
    }


def prepare(
    api: Api,
    release: Release,
    now: datetime,
    brokers_with_replicas: Callable[[], set[int]] = _fetch_brokers_with_replicas,
) -> None:
    """Create the missing secrets. Raises ConfigError if the change would harm the cluster."""
    own_claim = re.compile(rf"data-{re.escape(release.name)}-(broker|controller)-\d+")
    claims = [name for name in api.claim_names() if own_claim.fullmatch(name)]
    stateful_sets = {role: api.stateful_set(f"{release.name}-{role}") for role in release.storage}
    defaults = _check_settings(release)
    if claims and not release.allow_data_loss:
        _check_retention(api, release, defaults)
    for role, stateful_set in stateful_sets.items():
        if stateful_set is not None:
            _check_storage(release, role, stateful_set["spec"]["volumeClaimTemplates"][0]["spec"])
    running_count = stateful_sets["broker"]["spec"]["replicas"] if stateful_sets["broker"] else 0
    if running_count > release.broker_count:
        _check_drained(release, brokers_with_replicas)
    elif running_count == 0:
        _check_no_volume_is_left_out(release, claims)
    _store_cluster_identity(api, release, has_data=bool(claims))
    if release.is_secure:
        _create_passwords(api, release, has_data=bool(claims))
    issue(api, release, now)
    name, text = f"{release.name}-cluster", json.dumps(defaults, sort_keys=True).encode()
    if (api.secret(name) or {}).get("topic-defaults") != text:
        api.store_secret(name, {"topic-defaults": text}, release.name)


def _check_settings(release: Release) -> dict[str, str]:
    """Check the settings, and return the topic defaults.

    A node would ignore a misspelt variable, and a wrong value would stop the first new pod.
    """
    add_to_path()
    from broker.server.settings.loading import load_node_settings

    required = {"OTTLA_NODE_ID": "1", "OTTLA_CLUSTER_ID": "any"}
    loaded = load_node_settings("", {**required, **release.variables})
    if loaded.unknown_variables:
        names = ", ".join(variable.removeprefix("OTTLA_") for variable in loaded.unknown_variables)
        problem = f"unknown names in the value settings: {names.lower().replace('_', '.')}"
        raise ConfigError("; ".join([problem, *loaded.settings.remarks]))
    return dict(loaded.settings.control.topic_defaults)


def _check_retention(api: Api, release: Release, new: Mapping[str, str]) -> None:
    """Raise ConfigError if the new topic defaults would delete records.

    An upgrade without the file of values, or a rollback, changes the defaults of all topics.
    """
    stored = (api.secret(f"{release.name}-cluster") or {}).get("topic-defaults")
    if stored is None:
        return
    if reason := data_loss_from_new_defaults(json.loads(stored), new):
        raise ConfigError(
            f"with these settings, {reason}; pass your earlier values, or upgrade once with "
            "--set allowDataLoss=true"
        )


def _check_storage(release: Release, role: str, claim: Any) -> None:
    size, class_name = claim["resources"]["requests"]["storage"], claim.get("storageClassName", "")
    wanted = release.storage[role]
    if (_parse_quantity(size), class_name) != (
        _parse_quantity(wanted["size"]),
        wanted["className"],
    ):
        raise ConfigError(
            f"Kubernetes cannot change the volumes of a StatefulSet; set {role}s.storage to the "
            f"size {size} and the className '{class_name}', or follow 'A larger volume' in "
            "docs/deploy/kubernetes.md"
        )


def _parse_quantity(quantity: str) -> int | None:
    """Return a quantity in bytes, or None for a form that the chart does not accept.

    Sizes cannot be compared as text, because Kubernetes stores 1024Gi as 1Ti.
    """
    match = re.fullmatch(r"(\d+)([MGTP])(i?)", quantity)
    if match is None:
        return None
    return int(int(match[1]) * (1024 if match[3] else 1000) ** (2 + "MGTP".index(match[2])))


def _check_drained(release: Release, brokers_with_replicas: Callable[[], set[int]]) -> None:
    try:
        last = max(brokers_with_replicas(), default=0)
    except OttlaError as error:
        raise ConfigError(
            f"cannot check that the removed brokers are empty: {error}; keep brokers.replicas "
            "until the cluster responds"
        ) from None
    if last > release.broker_count:
        raise ConfigError(
            f"broker {last} still has replicas; run 'ottla broker drain {last}' before you set "
            f"brokers.replicas to {release.broker_count}"
        )


def _check_no_volume_is_left_out(release: Release, claims: Sequence[str]) -> None:
    """Raise ConfigError if a volume claim belongs to a broker that the release omits.

    Only the claims can be checked, since no broker runs that could report where the replicas are.
    """
    prefix = f"data-{release.name}-broker-"
    last = max(
        (int(claim[len(prefix) :]) for claim in claims if claim.startswith(prefix)), default=0
    )
    if last > release.broker_count:
        raise ConfigError(
            f"the volume claim {prefix}{last} may contain replicas; set brokers.replicas to "
            f"{last}, or delete the claim if you have drained that broker"
        )


def _store_cluster_identity(api: Api, release: Release, *, has_data: bool) -> None:
    """Store the cluster's id and voters, and refuse to change them while volumes contain them."""
    name = f"{release.name}-cluster"
    stored = {key: value.decode() for key, value in (api.secret(name) or {}).items()}
    cluster_id = release.variables.get("OTTLA_CLUSTER_ID") or stored.get("id")
    voters = release.variables["OTTLA_CONTROLLER_QUORUM_VOTERS"]
    if has_data:
        if cluster_id is None:
            raise ConfigError(
                f"the volumes of {release.name} exist, but the secret {name} does not; restore it, "
                "or set clusterId to the id in log/meta.properties on a broker's volume"
            )
        if stored.get("id", cluster_id) != cluster_id:
            raise ConfigError(
                f"the secret {name} says that the volumes belong to the cluster {stored['id']}; "
                "remove the value clusterId"
            )
        if stored.get("voters", voters) != voters:
            raise ConfigError(
                f"the controllers of this cluster are {stored['voters']}; set "
                "controllers.replicas and podNames.enabled as at the installation"
            )
    new = {"id": cluster_id or uuid_text(random_uuid(random.SystemRandom())), "voters": voters}
    if not new.items() <= stored.items():
        api.store_secret(name, {key: value.encode() for key, value in new.items()}, release.name)


def _create_passwords(api: Api, release: Release, *, has_data: bool) -> None:
    for suffix, key in (("admin", "password"), ("metrics", "token")):
        name = f"{release.name}-{suffix}"
        if (api.secret(name) or {}).get(key):
            continue
        if has_data and suffix == "admin":
            raise ConfigError(
                "only a new cluster creates the user admin; store the password that this user has "
                f"in the key '{key}' of the secret {name}"
            )
        api.store_secret(name, {key: secrets.token_hex(24).encode()}, release.name)
