"""`BrokerServices`: the broker's components, which every request handler receives.

`broker/server/broker.py` creates and connects the components.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Protocol

from broker.api.discovery.departures import DepartedBrokerTracker
from broker.api.discovery.metadata_responses import MetadataResponseCache
from broker.api.fetching.sessions import FetchSessionCache
from broker.api.handlers.deadlines import RequestDeadlines
from broker.api.handlers.librdkafka import TxnOffsetsWatchdog
from broker.api.handlers.refused_batches import RefusedBatches
from broker.api.security.authorizer import AllowAll, Authorizer
from broker.api.security.cut_off_effects import BlockedUserDisconnects
from broker.api.security.guesses import PasswordGuessLimiter
from broker.control.topic_creation import AutoTopicCreator
from broker.coordinators.transactions.transaction_coordinator import ProducerIdBlock
from ottla.core.health.client_usage import RecentUsage
from ottla.core.health.load import BrokerLoad
from ottla.core.health.problems import Problem
from storage.process.measures import ErrorCounts
from storage.process.slicing import SharedLoopTimeBudget
lazy from broker.api.fetching.settings import FetchSettings
lazy from broker.control.settings import ControlSettings
lazy from broker.coordinators.groups.settings import GroupSettings
lazy from broker.schemas.follower import SchemasTopicReplayer
lazy from broker.settings.node import IdentitySettings
lazy from controller.metadata.state import ClusterState
lazy from controller.settings import ControllerSettings

if TYPE_CHECKING:  # `dataclass` would resolve a lazy name
    from broker.api.discovery.peer_check import LeaderLivenessCheck
    from broker.api.handlers.lazy_mirror import LazyMirror
    from broker.api.quotas.client_quotas import ClientQuotas
    from broker.api.security.delegation_tokens import DelegationTokens
    from broker.api.telemetry.receiver import TelemetryReceiver
    from broker.archive.service import Archive
    from broker.confirmation.confirmation import Confirmation
    from broker.control.client import ControllerClient
    from broker.control.metadata_cache import MetadataCache
    from broker.coordinators.groups.group_coordinator import GroupCoordinator
    from broker.coordinators.transactions.admission import TransactionVerifier
    from broker.coordinators.transactions.interfaces import PartitionVerificationChannel
    from broker.coordinators.transactions.marker_writer import MarkerWriter
    from broker.coordinators.transactions.producer_limit import ProducerStateLimit
    from broker.coordinators.transactions.transaction_coordinator import TransactionCoordinator
    from broker.repair.service import RepairService
    from broker.replication.manager import ReplicaManager
    from broker.replication.remote_ends import RemoteOffsetCache
    from broker.shares.lazy import LazyShareGroups, LazyShareLeader
    from broker.shares.state.interfaces import ShareStates
    from broker.shares.state.share_coordinator import ShareCoordinator
    from broker.tls.peers import RevocationListMonitor
    from ottla.core.clock import Clock
    from storage.scrubbing.scrubber import Scrubber


class BrokerSettings(Protocol):
    """The settings of the node that handlers read. DescribeConfigs reports all settings."""

    @property
    def identity(self) -> IdentitySettings: ...
    @property
    def controller(self) -> ControllerSettings: ...
    @property
    def control(self) -> ControlSettings: ...
    @property
    def fetching(self) -> FetchSettings: ...
    @property
    def groups(self) -> GroupSettings: ...
    def default_replication_factor(self, state: ClusterState) -> int: ...


@dataclass(slots=True)
class BrokerServices:
    """The components that all handlers of a node share.

    Attributes with a default are optional, or are the handlers' own state.
    """

    node_id: int
    cluster_id: str
    settings: BrokerSettings
    clock: Clock
    metadata: MetadataCache
    controller: ControllerClient
    replicas: ReplicaManager
    groups: GroupCoordinator
    transactions: TransactionCoordinator
    transaction_gate: PartitionVerificationChannel
    """Asks a transaction's coordinator to add or verify partitions."""
    markers: MarkerWriter
    """Writes the commit and abort markers of transactions."""
    admissions: TransactionVerifier
    """Delays a transaction's first batch in a partition until the coordinator has confirmed it."""
    share_coordinator: ShareCoordinator
    share_states: ShareStates
    share_groups: LazyShareGroups
    shares: LazyShareLeader
    """Serves ShareFetch and ShareAcknowledge for the partitions that this broker leads."""
    fetch_sessions: FetchSessionCache = field(
        default_factory=lambda: FetchSessionCache(random.SystemRandom())
    )
    errors: ErrorCounts = field(default_factory=ErrorCounts)
    deadlines: RequestDeadlines = field(default_factory=RequestDeadlines)
    """Expires waiting requests with one shared timer."""
    refused_batches: RefusedBatches = field(default_factory=RefusedBatches)
    """Keeps a producer's next batch from overtaking one that was refused."""
    txn_offsets_watchdog: TxnOffsetsWatchdog = field(default_factory=TxnOffsetsWatchdog)
    """Disconnects librdkafka producers that hang after AddOffsetsToTxn."""
    authorizer: Authorizer = field(default_factory=AllowAll)
    closed_by_user_block: BlockedUserDisconnects = field(default_factory=BlockedUserDisconnects)
    """The connections and sessions that were closed when an administrator blocked a user."""
    guesses: PasswordGuessLimiter = field(default_factory=PasswordGuessLimiter)
    """Delays the logins of clients that guess passwords."""
    departures: DepartedBrokerTracker = field(default_factory=DepartedBrokerTracker)
    """The brokers that were fenced or died a moment ago, for Metadata responses."""
    confirmation: Confirmation | None = None
    """Tracks whether the cluster confirms that no other broker has taken over this broker's
    partitions. None if the broker always counts as confirmed.
    """
    quotas: ClientQuotas | None = None
    """The quotas of clients, or None if no client has a quota."""
    producer_limit: ProducerStateLimit | None = None
    """The limit on the producer state, or None if there is no limit."""
    peers: LeaderLivenessCheck | None = None
    """Checks that leaders accept connections before a response names them. None skips the check."""
    remote_ends: RemoteOffsetCache | None = None
    """Asks other brokers where their logs end. None if no other broker can be asked."""
    tokens: DelegationTokens | None = None
    """The cluster's delegation tokens, or None without delegation.token.secret.key."""
    telemetry: TelemetryReceiver | None = None
    """The receiver of client metrics. None if this node publishes no metrics, and so accepts none.
    """
    problems: Callable[[], Sequence[Problem]] = tuple
    """Returns the problems of the whole node."""
    revocations: RevocationListMonitor | None = None
    """The revoked certificates of nodes. None if this node has no such list."""
    load: Callable[[], BrokerLoad] | None = None
    """Returns how close the broker is to its CPU limit."""
    recent_usage: Callable[[], RecentUsage] | None = None
    """Returns what each client has used lately. It pauses, so call it inside a `Work`."""
    left_out_series: Callable[[], Sequence[str]] | None = None
    """Returns the kinds of series of which the metrics leave out an active one."""
    lacks_metrics_token: bool = False
    """Whether `/metrics` refuses everyone, because it needs a token and the node has none."""
    registry_address: Callable[[], dict[str, str]] = dict
    """Returns the address of the schema registry, as the entries that
    ottla/protocol/extensions/registry_address.py defines.
    """
    archive: Archive | None = None
    """The storage for backups and tiered records, or None if none is configured."""
    mirror: LazyMirror | None = None
    """Copies topics from other clusters. It is loaded when it is first needed."""
    repair: RepairService | None = None
    """Replaces damaged ranges of logs with intact copies."""
    scrubber: Scrubber | None = None
    """Reads all logs periodically to find damage."""
    schemas: Callable[[], SchemasTopicReplayer] | None = None
    """Returns the schema registry's state, and loads it at the first call.

    The HTTP gateway sets this attribute.
    """
    metadata_response_cache: MetadataResponseCache = field(default_factory=MetadataResponseCache)
    metadata_request_pacer: SharedLoopTimeBudget = field(default_factory=SharedLoopTimeBudget)
    """Spreads Metadata requests that resume together over several iterations of the event loop."""
    producer_ids: ProducerIdBlock = field(default_factory=ProducerIdBlock)
    """The range of producer ids that this broker has reserved."""
    topic_creation: AutoTopicCreator = field(default_factory=AutoTopicCreator)
    """Creates the topics that clients need on demand."""
