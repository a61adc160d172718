"""Reads the current `State` of a cluster, for `ottla apply` and `ottla export`.

A *section* is a kind of resource, named like the top-level key of the YAML file: "topics", "users",
"rights" (ACL entries) and so on. If the user is not authorized to read a section, that section is
missing from `State.sections`.
"""

from __future__ import annotations

import contextlib
import secrets
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from typing import Final, cast

from ottla.client.admin import Admin
from ottla.client.administration.users import UserDescription
from ottla.client.configs import (
    ConfigResource,
    ResourceKind,
    describe_configs,
    describe_own_configs,
)
from ottla.client.connections.connection import Connection
from ottla.client.errors import (
    AuthenticationError,
    LoginRefusedError,
    NoClusterError,
    UnsupportedApiError,
    check_code,
)
from ottla.client.quotas import QuotaEntity
from ottla.client.security import Mechanism, Security
from ottla.core.configs.broker_configs import RUN_TIME_BROKER_CONFIGS
from ottla.core.configs.group_configs import GROUP_CONFIGS
from ottla.core.configs.topic_configs import TOPIC_CONFIGS, topic_defaults
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.acls import AclPermission, Operation, ResourceType
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.describe_cluster_request import DescribeClusterRequest
from ottla.protocol.messages.describe_cluster_response import DescribeClusterResponse
from ottla.protocol.messages.list_config_resources_request import ListConfigResourcesRequest
from ottla.protocol.messages.list_config_resources_response import ListConfigResourcesResponse
from ottla.tools.apply.model import (
    ENTITY_KEYS,
    STATE_SETTINGS,
    BrokerDefaults,
    Declaration,
    State,
    Topic,
    User,
)
from ottla.tools.apply.rights import is_super_user

_NAMES_PER_REQUEST: Final = 1_000


def observe(admin: Admin, sections: Collection[str], wanted: Declaration | None = None) -> State:
    """Read the given sections from the cluster.

    With `wanted`, read only what is needed to plan that declaration. Schemas are not read here.
    """
    cluster, security = admin.describe_cluster(include_fenced=True), admin.cluster.options.security
    live_broker_ids = [broker.broker_id for broker in cluster.brokers if not broker.fenced]
    if not live_broker_ids:
        raise NoClusterError("no broker is in the cluster at the moment")
    state = State(cluster.cluster_id, broker_count=len(cluster.brokers))
    state.own_user = security.user if security else None
    needs_all_topics = wanted is None or "settings" in sections
    with _reading_section(state, "settings"):
        _read_settings(admin, state, live_broker_ids)
    if needs_all_topics or "users" in sections or "rights" in sections:
        with _reading_section(state, "rights"):
            state.rights = set(admin.describe_acls())
        with _reading_section(state, "users"):
            _read_users(admin, state, wanted or Declaration())
    if "topics" in sections or "settings" in sections:
        declared_topics = {*wanted.topics, *wanted.deleted_topics} if wanted else set()
        _read_topics(admin, state, declared_topics, needs_all_topics)
        _read_broker_topic_defaults(admin, state, live_broker_ids)
        state.sees_all_topics = needs_all_topics and _sees_all_topics(admin, state)
        state.sections.add("topics")
    if wanted and "settings" in sections:
        with _suppress_unauthorized():
            state.undeletable_topics = {topic.name for topic in admin.list_deleted_topics()}
        state.sees_all_deletions = not state.has_authorizer or _may_alter_cluster(admin)
    if wanted:
        with _suppress_unauthorized(), contextlib.suppress(UnsupportedApiError):
            state.mirrors = [admin.mirror_status(link.name) for link in admin.list_mirrors()]
    if "consumer-groups" in sections:
        with _reading_section(state, "consumer-groups"):
            _read_groups(admin, state, wanted)
    if "quotas" in sections:
        with _reading_section(state, "quotas"):
            for entity, limits in admin.describe_quotas(QuotaEntity({})):
                names = entity.names
                state.quotas[tuple((key, names[key]) for key in ENTITY_KEYS if key in names)] = (
                    limits
                )
    return state


def forbidden_sections(state: State, sections: Iterable[str]) -> list[str]:
    """Return those of `sections` that the user was not authorized to read."""
    return sorted({*sections} - state.sections - {"schemas"}) if state.has_authorizer else []


@contextlib.contextmanager
def _suppress_unauthorized() -> Iterator[None]:
    try:
        yield
    except ProtocolError as error:
        if not error.code.name.endswith("AUTHORIZATION_FAILED"):
            raise


@contextlib.contextmanager
def _reading_section(state: State, name: str) -> Iterator[None]:
    """Add the section to `state.sections` if the block succeeds.

    A missing right or a missing authorizer ends the block without an error.
    """
    try:
        with _suppress_unauthorized():
            yield
            state.sections.add(name)
    except ProtocolError as error:
        if error.code is not ErrorCode.SECURITY_DISABLED:
            raise
        state.has_authorizer = False


def _managed_settings(settings: dict[str, str], known: Collection[str]) -> dict[str, str]:
    """Return the settings that a file can manage.

    A newer broker may have settings that this client does not know. A file cannot declare those, so
    they are left out here. Otherwise the plan would reset them.
    """
    return {key: settings[key] for key in settings if key in known and key not in STATE_SETTINGS}


def _read_settings(admin: Admin, state: State, live: list[int]) -> None:
    def values(broker: str) -> dict[str, str]:
        entries = admin.describe_configs(ConfigResource(ResourceKind.BROKER, broker))
        return {entry.name: entry.value or "" for entry in entries}

    # The empty broker name stands for the cluster-wide defaults.
    state.settings = _managed_settings(values(""), RUN_TIME_BROKER_CONFIGS)
    broker_settings = values(str(live[0]))
    state.super_users = frozenset(map(str.strip, broker_settings.get("super.users", "").split(";")))
    state.allow_if_no_acl = broker_settings.get("allow.everyone.if.no.acl.found") == "true"
    state.internal_topics |= {
        broker_settings.get("audit.log.topic", ""),
        broker_settings.get("http.schemas.topic", ""),
    }


def _read_topics(admin: Admin, state: State, named: set[str], needs_all: bool) -> None:
    # While a partition is reassigned, it lists both its old and its new replicas, so its
    # replication factor is taken from the reassignment's target. A reassignment may begin or end
    # while the topics are listed, so read the targets before and after.
    targets = _move_targets(admin)
    topics = {topic.name: topic for topic in admin.list_topics(internal=True)}
    targets |= _move_targets(admin)
    state.topic_names = set(topics)
    state.internal_topics |= {name for name, topic in topics.items() if topic.internal}
    state.forbidden_topics = _forbidden_topics(admin, sorted(named - topics.keys()))
    needed = [name for name in topics if needs_all or name in named]
    for name, overrides in describe_own_configs(admin.cluster, ResourceKind.TOPIC, needed).items():
        # None means that the topic's settings could not be read.
        if overrides is None:
            state.forbidden_topics.add(name)
            continue
        replica_counts = [
            targets.get((name, partition.index), len(partition.replicas))
            for partition in topics[name].partitions
        ]
        state.topics[name] = Topic(
            len(replica_counts), min(replica_counts), _managed_settings(overrides, TOPIC_CONFIGS)
        )
        state.factors[name] = frozenset(replica_counts)
    with _suppress_unauthorized():
        # A goal is a request to the controller, such as one to reach a replication factor.
        if named & topics.keys() and admin.has_goals():
            active = [
                status.goal for status in admin.move_status().goals if status.state == "active"
            ]
            state.topics_changing_factor = {goal.topic for goal in active if goal.topic}


def _move_targets(admin: Admin) -> dict[tuple[str, int], int]:
    """Return the target number of replicas of each partition that is being reassigned."""
    with _suppress_unauthorized():
        return {(move.topic, move.index): len(move.target) for move in admin.list_reassignments()}
    return {}


def _forbidden_topics(admin: Admin, names: list[str]) -> set[str]:
    """Return those of the topics that the user may not describe."""

    def attempt() -> set[str]:
        return {
            topic.name or ""
            for start in range(0, len(names), _NAMES_PER_REQUEST)
            for topic in admin.cluster.metadata(names[start : start + _NAMES_PER_REQUEST]).topics
            if topic.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
        }

    return admin.cluster.retry("describing topics", attempt)


def _read_broker_topic_defaults(admin: Admin, state: State, live: list[int]) -> None:
    """Read each broker's defaults for topics.

    DescribeConfigs for any topic returns these defaults as synonyms of the topic's settings. That
    request needs no ACL on the cluster resource, so it is preferred if a topic exists.
    """
    topic = next(iter(state.topics), None)
    if topic is None and "settings" not in state.sections:
        return
    distinct_defaults = []
    for broker_id in live:
        resource = ConfigResource(ResourceKind.BROKER, str(broker_id))
        if topic is not None:
            resource = ConfigResource(ResourceKind.TOPIC, topic)
        layers: dict[str, dict[str, str]] = defaultdict(dict)
        for entry in describe_configs(admin.cluster, resource, broker_id=broker_id):
            for name, value, source in entry.synonyms:
                if value is not None:
                    layers[source][name] = value
        if "settings" not in state.sections:
            state.settings = layers["cluster (dynamic)"]
        defaults = BrokerDefaults(
            topic_defaults(layers["broker (dynamic)"]), topic_defaults(layers["broker"])
        )
        if defaults not in distinct_defaults:
            distinct_defaults.append(defaults)
    state.defaults = distinct_defaults


def _sees_all_topics(admin: Admin, state: State) -> bool:
    """Return whether the user certainly sees all topics.

    A broker silently omits the topics that a user may not describe.
    """
    if not state.has_authorizer or (state.own_user and is_super_user(state, state.own_user)):
        return True
    if (
        state.forbidden_topics
        or state.allow_if_no_acl
        or not {"rights", "settings"} <= state.sections
    ):
        return False
    hides_some = any(
        (acl.permission, acl.resource) == (AclPermission.DENY, ResourceType.TOPIC)
        and acl.operation in (Operation.ALL, Operation.DESCRIBE)
        for acl in state.rights
    )
    # Probe with a random topic name. The user may describe that name only if an ACL covers all
    # topics.
    return not hides_some and not _forbidden_topics(admin, [f"-{secrets.token_hex(8)}"])


def _may_alter_cluster(admin: Admin) -> bool:
    def attempt() -> bool:
        request = DescribeClusterRequest(include_cluster_authorized_operations=True)
        response = admin.cluster.ask(ApiKey.DESCRIBE_CLUSTER, request, DescribeClusterResponse)
        check_code(response.error_code, "the cluster", response.error_message)
        return bool(response.cluster_authorized_operations & 1 << Operation.ALTER)

    return admin.cluster.retry("describing the cluster", attempt)


def _read_groups(admin: Admin, state: State, wanted: Declaration | None) -> None:
    def list_groups() -> list[str]:
        request = ListConfigResourcesRequest([ResourceKind.GROUP])
        response = admin.cluster.ask(
            ApiKey.LIST_CONFIG_RESOURCES, request, ListConfigResourcesResponse
        )
        check_code(response.error_code, "the groups with settings", None)
        return [resource.resource_name for resource in response.config_resources]

    names = set(wanted.groups if wanted else ())
    with _suppress_unauthorized() if wanted else contextlib.nullcontext():
        names.update(admin.cluster.retry("listing the groups", list_groups))
    for name, overrides in describe_own_configs(
        admin.cluster, ResourceKind.GROUP, sorted(names)
    ).items():
        if overrides is None and (wanted is None or name in wanted.groups):
            raise ProtocolError(ErrorCode.GROUP_AUTHORIZATION_FAILED, name)
        if overrides:
            state.groups[name] = _managed_settings(overrides, GROUP_CONFIGS)


def _read_users(admin: Admin, state: State, wanted: Declaration) -> None:
    accounts = admin.describe_accounts()
    # A user who is cut off cannot log in, so the password cannot be compared.
    cut_off = {account.name for account in accounts if account.is_cut_off}
    for user in admin.describe_users():
        state.users[user.name] = User()
        state.password_matches[user.name] = None
        password = wanted.users.get(user.name, User()).password
        if password is not None and user.name not in cut_off:
            state.password_matches[user.name] = _password_matches(admin, user, password)
    state.users |= {
        account.name: User(frozenset(account.groups)) for account in accounts if account.groups
    }


def _password_matches(admin: Admin, user: UserDescription, password: str) -> bool | None:
    """Check a password by logging in, because a cluster reveals no hashes.

    Returns None if the listener offers no such login. Every mechanism is tried, since an
    interrupted run may have changed the password for only one mechanism.
    """
    cluster = admin.cluster

    def log_in(mechanism: str) -> None:
        security = Security(user.name, password, mechanism=cast("Mechanism", mechanism))
        options = replace(cluster.options, security=security)
        cluster.retry(
            "comparing a password",
            lambda: Connection.open(cluster.control().address, options).close(),
        )

    mechanisms = [scram.sasl_name for scram in user.iterations]
    if cluster.options.security and cluster.options.security.mechanism == "PLAIN":
        mechanisms.append("PLAIN")
    matches = None
    for mechanism in mechanisms:
        try:
            log_in(mechanism)
            matches = True
        except LoginRefusedError:
            return False
        except AuthenticationError:
            continue
    return matches
