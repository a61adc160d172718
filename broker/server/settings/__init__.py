"""The settings of a node: those of all its components.

loading.py      reads the settings from the node's file and environment
check.py        finds unusable and dangerous settings
effect.py       finds settings that have no effect on this node
addresses.py    checks the addresses
folders.py      checks the folders
exposure.py     decides who may reach the console and the HTTP API
memory.py       derives defaults from the memory limit
live.py         applies the values that were changed at run time
kafka/          converts a configuration of Apache Kafka
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

from broker.api.audit.settings import AuditSettings
from broker.api.fetching.settings import FetchSettings
from broker.api.network.limits import NetworkLimits
from broker.api.network.settings import ClientListener, ClientTlsSettings
from broker.api.quotas.settings import QuotaSettings
from broker.api.security.sasl.settings import SaslSettings
from broker.api.security.settings import AccessSettings, DelegationTokenSettings
from broker.api.telemetry.settings import TelemetrySettings
from broker.control.settings import ControlSettings
from broker.coordinators.groups.settings import GroupSettings
from broker.coordinators.transactions.settings import TransactionSettings
from broker.replication.settings import ReplicationSettings
from broker.rpc.settings import LocalNode, NodeTlsSettings
from broker.settings.addresses import AddressSettings
from broker.settings.archive import ArchiveSettings
from broker.settings.loading import override_with_values
from broker.settings.node import (
    IdentitySettings,
    MemorySettings,
    ProcessLogSettings,
    WebSettings,
)
from broker.shares.delivery.settings import DeadLetterSettings, ShareSettings
from broker.shares.state.settings import ShareStateSettings
from controller.metadata.rules import replicates_by_default
from controller.metadata.state import ClusterState
from controller.metadata.topic_policy import replication_factor_min
from controller.settings import ControllerSettings
from storage.config import StorageSettings
from storage.process.setting_fields import (
    ANY_ROLE,
    BROKER_ROLE,
    CONTROLLER_ROLE,
    NEEDS_SASL_LISTENER,
    NEEDS_TLS_LISTENER,
    explicit_setting_names_field,
    listener_values,
    section,
)

_REPLICAS_BY_DEFAULT_MAX: Final = 3


@dataclass(frozen=True, slots=True)
class NodeSettings:
    """All settings of one node. Each section's class is declared next to the code that uses it.

    The arguments of `section` say when the section has an effect: the role that the node needs, and
    any further setting or kind of listener.
    """

    identity: IdentitySettings = section(ANY_ROLE)
    addresses: AddressSettings = section(ANY_ROLE)
    client_tls: ClientTlsSettings = section(BROKER_ROLE, NEEDS_TLS_LISTENER)
    sasl: SaslSettings = section(BROKER_ROLE, NEEDS_SASL_LISTENER)
    node_tls: NodeTlsSettings = section(ANY_ROLE)
    controller: ControllerSettings = section(CONTROLLER_ROLE)
    storage: StorageSettings = section(BROKER_ROLE)
    archive: ArchiveSettings = section(BROKER_ROLE, "ottla.archive.url")
    replication: ReplicationSettings = section(BROKER_ROLE)
    control: ControlSettings = section(BROKER_ROLE)
    groups: GroupSettings = section(BROKER_ROLE)
    shares: ShareSettings = section(BROKER_ROLE)
    share_state: ShareStateSettings = section(BROKER_ROLE)
    dead_letters: DeadLetterSettings = section(BROKER_ROLE)
    transactions: TransactionSettings = section(BROKER_ROLE)
    network: NetworkLimits = section(BROKER_ROLE)
    access: AccessSettings = section(BROKER_ROLE, "authorizer.class.name")
    fetching: FetchSettings = section(BROKER_ROLE)
    quotas: QuotaSettings = section(BROKER_ROLE)
    telemetry: TelemetrySettings = section(BROKER_ROLE, "http.listener")
    delegation_tokens: DelegationTokenSettings = section(BROKER_ROLE)
    memory: MemorySettings = section(ANY_ROLE)
    process_log: ProcessLogSettings = section(ANY_ROLE)
    audit: AuditSettings = section(BROKER_ROLE)
    web: WebSettings = section(BROKER_ROLE, "http.listener")
    listener_overrides: Mapping[str, Mapping[str, Any]] = listener_values()
    """The values that apply to only one listener, by the listener's name."""
    given: frozenset[str] = explicit_setting_names_field()
    """The names of the settings that were set explicitly, and do not just have their defaults."""
    remarks: tuple[str, ...] = ()
    """Warnings about values that the node was given but does not use. `validate` returns them."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "audit", self.audit.in_effect(self.given))

    @property
    def node_id(self) -> int:
        return self.identity.node_id

    @property
    def cluster_id(self) -> str:
        return self.identity.cluster_id

    def auto_topic_partitions_and_rf(self) -> tuple[int, int]:
        """Return (partition count, replication factor) for an automatically created topic.

        As in Kafka, the controller's value applies (-1) unless the broker was given its own.
        """
        count, factor = self.controller.num_partitions, self.controller.default_replication_factor
        return count if "num.partitions" in self.given else -1, factor or -1

    def default_replication_factor(self, state: ClusterState) -> int:
        """Return this broker's default for the replication factor of new topics.

        The topic policy raises it, but not above the number of brokers. Otherwise the policy could
        stop the cluster from creating its own topics after a broker is removed.
        """
        policy_factor = min(replication_factor_min(state), len(state.brokers))
        return max(self._default_factor_without_policy(state), policy_factor)

    def _default_factor_without_policy(self, state: ClusterState) -> int:
        """Return default.replication.factor.

        If none is set, it follows the planned size of the cluster, since brokers may start one
        after another. offsets.topic.replication.factor states that size: a cluster with fewer
        brokers must lower it. Registered brokers, also those that are down, only raise the result.
        """
        if self.controller.default_replication_factor is not None:
            return self.controller.default_replication_factor
        broker_count = len(state.brokers)
        if not replicates_by_default(state) or (broker_count <= 1 and self._may_be_only_node()):
            return 1
        planned_count = self.groups.offsets_topic_replication_factor
        return min(_REPLICAS_BY_DEFAULT_MAX, max(planned_count, broker_count))

    def _may_be_only_node(self) -> bool:
        """Return whether this broker is the only controller, and no setting plans more brokers."""
        return (
            self.identity.is_controller
            and len(self.addresses.voters()) == 1
            and "offsets.topic.replication.factor" not in self.given
        )

    def local_node_for_tls(self) -> LocalNode:
        """Return the facts that this node's certificate for other nodes must match."""
        return LocalNode(
            self.node_id,
            self.addresses.advertised_internal().host,
            is_broker=self.identity.is_broker,
            has_other_voters=self.identity.is_controller and len(self.addresses.voters()) > 1,
        )

    def client_listeners(self) -> list[ClientListener]:
        """Return the listeners for clients, each with its settings.

        As in Kafka, a SASL listener asks for client certificates only if its own ssl.client.auth is
        set to do so.
        """
        listeners = []
        hosts = {listener.name: listener.address.host for listener in self.addresses.advertised()}
        for bound in self.addresses.client_listeners():
            overrides = self.listener_overrides.get(bound.name, {})
            tls = self.client_tls
            if bound.uses_sasl:
                tls = replace(tls, client_auth="none")
            sasl, host = override_with_values(self.sasl, overrides), hosts.get(bound.name, "")
            listeners.append(
                ClientListener(bound, override_with_values(tls, overrides), sasl, host)
            )
        return listeners
