"""`Cluster`: starts real brokers for a test, and lets the test stop, pause and reset them.

Its base classes add more methods: `Faults` injects faults, and `Helpers` sends records and waits
for them. `_cluster` owns the processes, and `_control` sends test commands to the nodes.
`_time.age_logs()` runs retention and compaction with the time that `advance` has set.
"""

from __future__ import annotations

import json
import random
import secrets
from collections.abc import Iterable, Mapping
from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path
from types import TracebackType
from typing import Self

from ottla.client.model import OffsetSpec, PartitionDescription
from ottla.client.options import ClientOptions
from ottla.client.security import Security
from ottla.core.errors import ConfigError, ErrorCode, OttlaError, ProtocolError
from ottla.core.identifiers import random_uuid, uuid_text
from ottla.core.system.operating_system import require_posix
from ottla.testing.access import HelperClient, UnpatchedNetwork
from ottla.testing.arguments import FixedPorts, check_listeners, parse_topics
from ottla.testing.faults import Faults
from ottla.testing.groups import RunningConsumers
from ottla.testing.helpers import Helpers
from ottla.testing.node_commands import ClusterTime, blocking_other_clients, clear
from ottla.testing.waiting import CLOCK
from ottla.tools.local.archive import URL_SETTING, archive_url, create_archive
from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.control import EXEMPT_CLIENT_ID, Control
from ottla.tools.local.plan import PORTS_PER_NODE, ClusterPlan, SettingValue, plan_on_ports
from ottla.tools.local.ports import free_ports
from ottla.tools.local.probes import brokers_seen
from ottla.tools.local.secure_files import CLIENTS
from ottla.tools.local.temporary import TemporaryFolder
from ottla.tools.local.unpatched import monotonic, sleep
lazy from ottla.schemas.client import RegistryClient, basic
lazy from ottla.tools.apply.execution import Applier
lazy from ottla.tools.apply.planner import Options
lazy from ottla.tools.apply.reader import read_declaration
lazy from ottla.tools.local.leaders import rebalance_leaders

_WRITE_CACHING = "ottla.log.write.caching"
_AUDIT_TOPIC = "audit.log.topic"
_UNDELETE_MS = "ottla.topic.undelete.ms"
_START_TRIES_MAX = 3
_POLL_SECONDS = 0.05
_NEW_TOPIC_SECONDS_MAX = 5.0


class Cluster(Faults, Helpers):
    """A cluster of `brokers` nodes on free loopback ports, in `directory` or in a temporary folder.

    Use it in a ``with`` statement. The cluster is ready when the block begins. At the end of the
    block, the processes are killed and the temporary folder is removed. The processes also end if
    the test process dies. Logs in the temporary folder are not synced (`ottla.log.write.caching`).
    A deleted topic is removed at once, unless `settings` has `ottla.topic.undelete.ms`.

    With `secure`, all connections use TLS, and clients need a user and rights. `client_config` then
    contains the identity of an administrator, who may do everything.

    `archive` is a folder or a URL for backups and tiered storage. A missing folder is created, and
    it stays after the block.

    `topics` lists the topics to create, such as "orders", or "orders:3" for three partitions.
    `apply` is a file for `ottla apply`. Both take effect at the start, and again with each `reset`.

    `port` and `http_port` fix the ports of node 1 for clients and for HTTP, which includes the
    schema registry. The other nodes use the next ports.

    Methods block, and raise OttlaError if they fail. Node ids are 1 to `brokers`. In the text of a
    setting, `{node.id}` is replaced by the node's id.
    """

    def __init__(
        self,
        brokers: int = 3,
        *,
        directory: Path | str | None = None,
        settings: Mapping[str, SettingValue] | None = None,
        start_seconds_max: float = 60.0,
        secure: bool = False,
        archive: Path | str | None = None,
        apply: Path | str | None = None,
        topics: Iterable[str] = (),
        port: int | None = None,
        http_port: int | None = None,
    ) -> None:
        self._declared_topics = parse_topics(topics)
        self._fixed_ports = FixedPorts(port, http_port)
        self._initial_settings: Mapping[str, SettingValue] | None = None
        self._apply_file = None if apply is None else Path(apply).absolute()
        self._brokers = brokers
        self._directory = None if directory is None else Path(directory)
        self._settings = dict(settings or {})
        self._archive = None if archive is None else archive_url(archive)
        if self._archive is not None:
            self._settings[URL_SETTING] = self._archive
        self._start_seconds_max = start_seconds_max
        self._secure = secure
        self._temporary: TemporaryFolder | None = None
        self._local: LocalCluster | None = None
        self._security: Security | None = None
        self._network: UnpatchedNetwork | None = None
        self._control = Control(lambda: self._cluster)
        self._time = ClusterTime(self._control)
        self._consumers = RunningConsumers(self._control)
        self._initial_users: list[str] | None = None  # None if the cluster existed before
        Faults.__init__(self, self._control, lambda: self._cluster.plan)
        Helpers.__init__(self)

    def __enter__(self) -> Self:
        try:
            self._start()
            self._create_declared_resources()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.close()

    def close(self) -> None:
        """Kill every node and remove the temporary folder."""
        if self._local is not None:
            self._local.kill_all()
        self._local = self._security = self._network = None
        self._forget_faults()
        self._forget_records()
        self._control.close()
        self._time, self._initial_users = ClusterTime(self._control), None
        if self._temporary is not None:
            self._temporary.remove()
            self._temporary = None

    def detach(self) -> None:
        """Close this object, but restart the nodes so that they and their data outlive this
        process.

        Faults end, and the clocks return to the real time. `ottla down --delete --data DIRECTORY`
        removes the cluster.
        """
        local = self._cluster
        if self._temporary is not None:
            self._temporary.keep()
            settings = {**local.plan.settings, _WRITE_CACHING: False}
            local.plan = replace(local.plan, settings=settings)
        self._temporary = None
        local.stop_all()
        self.close()
        local.start_all()
        local.wait_ready(
            lambda: not any(map(local.reasons, local.running())), self._start_seconds_max
        )

    @property
    def bootstrap(self) -> str:
        """The addresses ``host:port,host:port,…`` for a client's `bootstrap.servers`."""
        return self._cluster.plan.bootstrap

    @property
    def client_config(self) -> dict[str, str]:
        """The settings with which a client of confluent-kafka connects, secure or not."""
        if not self._cluster.plan.secure:
            return {"bootstrap.servers": self.bootstrap}
        settings: dict[str, str] = json.loads(
            (self.directory / CLIENTS / "admin.json").read_text("utf-8")
        )
        return settings

    @property
    def schema_registry_url(self) -> str:
        """The URL for a client's `schema.registry.url`.

        It points to the first node that is running and not paused.
        """
        node_id = min(self._control.unpaused_nodes(), default=self.node_ids[0])
        url = self._cluster.plan.schema_registry_url(node_id)
        if url is None:
            raise OttlaError("the schema registry needs http.listener and http.api.enable")
        return url

    @property
    def schema_registry_config(self) -> dict[str, str]:
        """The settings for confluent-kafka's `SchemaRegistryClient`, secure or not."""
        settings, client = {"url": self.schema_registry_url}, self.client_config
        if "sasl.username" in client:
            settings["basic.auth.user.info"] = (
                f"{client['sasl.username']}:{client['sasl.password']}"
            )
        if settings["url"].startswith("https:"):
            settings["ssl.ca.location"] = client["ssl.ca.location"]
        return settings

    @property
    def security(self) -> Security | None:
        """The administrator's identity, for `ottla.client`. None if the cluster is not secure."""
        if self._security is None:
            self._security = self._cluster.security
        return self._security

    @property
    def directory(self) -> Path:
        """The folder with each node's settings, data and log."""
        return self._cluster.directory

    @property
    def node_ids(self) -> list[int]:
        return [node.node_id for node in self._cluster.plan.nodes]

    @property
    def running(self) -> list[int]:
        """The ids of the nodes whose process exists, including paused nodes."""
        return self._cluster.running()

    @property
    def ended(self) -> list[int]:
        """The ids of the nodes that exited although nobody stopped or killed them."""
        return self._cluster.ended()

    def address(self, node_id: int) -> str:
        """Return the ``host:port`` at which clients reach one broker."""
        return f"127.0.0.1:{self._cluster.plan.node(node_id).client_port}"

    def http_address(self, node_id: int) -> str:
        """Return the ``host:port`` of one node's health, metrics, console and HTTP API."""
        return f"127.0.0.1:{self._cluster.plan.node(node_id).http_port}"

    def pid(self, node_id: int) -> int:
        """Return the process id of a running node."""
        process = self._cluster.process(node_id)
        if process is None:
            raise OttlaError(f"node {node_id} does not run")
        return process.identity.pid

    def log(self, node_id: int) -> str:
        """Return what a node has logged and printed so far."""
        folder = self._cluster.folder(node_id)
        files = [folder / "server.log", folder / "output.log"]
        return "".join(file.read_text("utf-8", "replace") for file in files if file.exists())

    def kill(self, node_id: int) -> None:
        """Kill a node with SIGKILL, and wait until its process has ended."""
        self._cluster.kill(node_id)

    def kill_all(self) -> None:
        """Kill all nodes at once with SIGKILL."""
        self._cluster.kill_all()

    def stop(self, node_id: int) -> bool:
        """Send SIGTERM and wait. Return whether the node stopped cleanly."""
        return self._cluster.stop(node_id)

    def stop_all(self) -> bool:
        """Send SIGTERM to all nodes at once and wait. Return whether all stopped cleanly."""
        return self._cluster.stop_all()

    def pause(self, node_id: int) -> None:
        """Pause a node with SIGSTOP.

        It does nothing until `resume`, but its connections stay open.
        """
        self._control.pause(node_id)

    def resume(self, node_id: int) -> None:
        """Resume a paused node with SIGCONT."""
        self._control.resume(node_id)
        self._record_interrupted_nodes({node_id})
        self._time.age_logs()

    def start(self, node_id: int, *, wait: bool = True) -> None:
        """Start a node that does not run and, with `wait`, wait until it serves."""
        self._control.start(node_id)
        if wait:
            self.wait_serving(node_id)

    def start_all(self) -> None:
        """Start every node that does not run and wait until all serve."""
        self._control.start_all()
        self._wait_ready()
        self._time.age_logs()

    def restart(self, node_id: int, *, wait: bool = True) -> None:
        """Start a node again. If it runs, it is stopped with SIGTERM first."""
        if node_id in self.running:
            self.stop(node_id)
        self.start(node_id, wait=wait)

    def configure(self, settings: Mapping[str, SettingValue]) -> None:
        """Restart all nodes with `settings` on top of those that the cluster began with.

        Addresses and data stay. Nothing happens if the nodes already have these settings.
        """
        previous_settings = self._cluster.plan.settings
        if self._initial_settings is None:
            self._initial_settings = self._settings if self._temporary else previous_settings
        new_settings = self._with_test_defaults({**self._initial_settings, **settings})
        if new_settings == previous_settings:
            return
        check_listeners(replace(self._cluster.plan, settings=new_settings))
        try:
            self._restart_with(new_settings)
        except OttlaError:
            self._restart_with(previous_settings)
            raise

    def wait_serving(self, node_id: int) -> None:
        """Wait until the node responds to clients and is a registered, unfenced broker."""
        self._cluster.wait_ready(lambda: self._is_serving(node_id), self._start_seconds_max)
        self._time.age_logs()

    def leader(self, topic: str, partition: int) -> int:
        """Return the id of a partition's leader.

        If there is no leader, wait up to 15 s for an election.
        """
        deadline = monotonic() + 15.0
        while True:
            description = next((p for p in self._partitions(topic) if p.index == partition), None)
            if description is not None and description.leader_id is not None:
                return description.leader_id
            if monotonic() > deadline:
                raise OttlaError(
                    f"{topic}-{partition} has no leader: {description or 'it is unknown'}"
                )
            sleep(_POLL_SECONDS)

    def controller(self) -> int:
        """Return the id of the active controller."""
        with self._admin() as admin:
            controller_id = admin.describe_cluster().controller_id
        if controller_id is None:
            raise OttlaError("no broker knows an active controller")
        return controller_id

    def wait_in_sync(self, topic: str, seconds_max: float = 60.0) -> None:
        """Wait until every replica of a topic is in sync."""
        deadline = monotonic() + seconds_max
        while True:
            under_replicated = [
                p.index for p in self._partitions(topic) if set(p.isr) != set(p.replicas)
            ]
            if not under_replicated:
                return
            if monotonic() > deadline:
                raise OttlaError(f"partitions {under_replicated} of {topic} are not in sync")
            sleep(_POLL_SECONDS)

    def fresh_topic(
        self,
        prefix: str = "test",
        *,
        partitions: int | None = None,
        replication_factor: int | None = None,
        settings: Mapping[str, SettingValue] | None = None,
    ) -> str:
        """Create a topic with an unused name, and return the name once its leaders serve it.

        An option that is None has the cluster's default.
        """
        name = f"{prefix}-{secrets.token_hex(6)}"
        with self._admin(15.0 + (partitions or 0) / 50) as admin:
            admin.create_topic(
                name,
                -1 if partitions is None else partitions,
                -1 if replication_factor is None else replication_factor,
                {key: _setting_text(value) for key, value in (settings or {}).items()},
            )
            # Listing the offsets waits until each leader serves its partition.
            created = admin.describe_topic(name).partitions
            admin.list_offsets(
                {(name, partition.index): OffsetSpec.LATEST for partition in created}
            )
        return name

    def apply(self, file: Path | str) -> None:
        """Run `ottla apply FILE --development --execute`, and wait until its topics are served."""
        wanted = read_declaration(Path(file), needs_passwords=self.security is not None)
        with self._admin() as admin:
            applier = Applier(admin, self._registry_client)
            applier.execute(applier.plan(wanted, Options(development=True)))
            topics = [topic for topic in admin.list_topics() if topic.name in wanted.topics]
            partitions = [
                (topic.name, partition.index) for topic in topics for partition in topic.partitions
            ]
            admin.list_offsets(dict.fromkeys(partitions, OffsetSpec.LATEST))

    def advance(
        self,
        duration: timedelta = timedelta(0),
        /,
        *,
        weeks: float = 0,
        days: float = 0,
        hours: float = 0,
        minutes: float = 0,
        seconds: float = 0,
        milliseconds: float = 0,
        microseconds: float = 0,
        heartbeats: bool = True,
    ) -> None:
        """Move the brokers' clocks forward. Return once the brokers have expired everything that is
        due by the new time, such as sessions, transactions and records.

        Connected group members stay in their groups, as if they had sent heartbeats all the time.
        With `heartbeats=False`, their sessions can expire too. Broker leases and replication keep
        using the real time.
        """
        if not isinstance(duration, timedelta):
            raise ConfigError(f"name the unit, as in advance(seconds={duration!r})")
        duration += timedelta(days, seconds, microseconds, milliseconds, minutes, hours, weeks)
        self._time.advance(duration, self._nodes_without_quorum(), heartbeats=heartbeats)

    def now(self) -> datetime:
        """The time of the brokers, in UTC."""
        return self._time.now()

    def reset(self, *, keep_topics: Iterable[str] = ()) -> None:
        """Undo what a test did: the cluster is healthy, empty and on real time when this returns.

        It deletes topics, schemas, groups, transactions, run-time settings, quotas, ACLs, users and
        tokens. Clients that still run never observe a partly deleted state. Afterwards they join
        their groups or create their topics again. A serializer that outlives the reset still caches
        the ids of the deleted schemas.
        """
        node_ids = self.node_ids
        if self._initial_users is None:
            raise OttlaError(
                f"reset() would delete data that {self.directory} had before this test; "
                "use a cluster in a new folder"
            )
        kept_topics = [keep_topics] if isinstance(keep_topics, str) else list(keep_topics)
        self.clear_faults()
        self._time.reset()
        for node_id in set(self.running) - set(self._control.unpaused_nodes()):
            self._control.resume(node_id)
        self._control.start_all()
        with self._admin() as access:
            # Remember the running consumers, to wait below until they fetch again.
            self._consumers.note(access)
        with blocking_other_clients(self._control):
            clear(self._control, node_ids, kept_topics, self._initial_users)
            self._forget_records()
            self._create_declared_resources()
        with self._admin() as access:
            self._consumers.wait_until_fetching(access)

    @property
    def _cluster(self) -> LocalCluster:
        if self._local is None:
            raise OttlaError("the cluster does not run; use it in a with statement")
        return self._local

    @property
    def _is_disposable(self) -> bool:
        return self._initial_users is not None

    def _admin(self, timeout_seconds: float = 15.0) -> HelperClient:
        """Return a client that faults do not affect. It prefers nodes whose metadata is current."""
        nodes = self._nodes_by_metadata_freshness()
        if self._network is None:
            self._network = UnpatchedNetwork((self.security or Security()).ssl_context())
        options = replace(
            ClientOptions.make(timeout_seconds),
            client_id=EXEMPT_CLIENT_ID,
            clock=CLOCK,
            network=self._network,
            security=self.security,
        )
        return HelperClient(",".join(map(self.address, nodes)), options, self._control)

    def _registry_client(self) -> RegistryClient:
        security = self.security or Security()
        login = basic(security.user or "", security.password or "")
        return RegistryClient(self.schema_registry_url, lambda: login, security.ssl_context())

    def _create_declared_resources(self) -> None:
        """Create what `apply` and `topics` declare, unless it exists."""
        if self._apply_file is not None:
            self.apply(self._apply_file)
        if self._declared_topics:
            with self._admin() as admin:
                existing = {topic.name for topic in admin.list_topics()}
                if missing := [
                    topic for topic in self._declared_topics if topic.name not in existing
                ]:
                    admin.create_topics(missing)
                admin.last_stable_offsets(admin.partitions(topic.name for topic in missing))

    def _restart_with(self, settings: Mapping[str, SettingValue]) -> None:
        self.stop_all()
        self._cluster.plan = replace(self._cluster.plan, settings=settings)
        self._start_existing()

    def _start_existing(self) -> None:
        self.start_all()
        rebalance_leaders(self._cluster, EXEMPT_CLIENT_ID)

    def _partitions(self, topic: str) -> tuple[PartitionDescription, ...]:
        """Return the partitions of a topic.

        This waits for a new topic to appear, since the broker that responds may not be the broker
        that created the topic.
        """
        deadline = monotonic() + _NEW_TOPIC_SECONDS_MAX
        while True:
            try:
                with self._admin() as admin:
                    return admin.describe_topic(topic).partitions
            except ProtocolError as error:
                is_unknown = error.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
                if not is_unknown or monotonic() > deadline:
                    raise
            sleep(_POLL_SECONDS)

    def _is_serving(self, node_id: int) -> bool:
        if node_id not in self._brokers_known_to(node_id):
            return False
        if node_id not in self._interrupted_nodes:
            return True
        # A node that was paused or cut off may not have learnt yet that it was fenced. The
        # responding node with the freshest metadata must therefore list it as a broker too.
        unpaused = self._control.unpaused_nodes()
        for other_id in self._nodes_by_metadata_freshness():
            if other_id in unpaused and (brokers := self._brokers_known_to(other_id)):
                return node_id in brokers
        return False

    def _brokers_known_to(self, node_id: int) -> set[int]:
        address = self.address(node_id)
        return brokers_seen(address, security=self.security, client_id=EXEMPT_CLIENT_ID)

    def _start(self) -> None:
        require_posix()
        if self._directory is not None and (existing := LocalCluster.load(self._directory)):
            if self._archive not in (None, existing.plan.settings.get(URL_SETTING)):
                raise ConfigError(
                    f"the cluster in {self._directory} was not created with this archive; use a "
                    "new folder, or change it with 'ottla up --archive'"
                )
            self._fixed_ports.check_matches_cluster(existing)
            self._local = existing
            self._start_existing()
            return
        create_archive(self._archive or "")
        for attempt in range(1, _START_TRIES_MAX + 1):
            folder, plan = self._folder(), self._plan()
            check_listeners(plan)
            self._local = LocalCluster.create(folder, plan)
            try:
                self.start_all()
                self._initial_users = self._control.call(1, "read_users") if self._secure else []
                return
            except ConfigError, OttlaError:
                # Another program may take a free port before the node binds it.
                if attempt == _START_TRIES_MAX or not self._local.has_port_conflict():
                    raise
                self._local.kill_all()
                self._local.delete()

    def _folder(self) -> Path:
        if self._directory is not None:
            return self._directory
        if self._temporary is None:
            self._temporary = TemporaryFolder("ottla-test-")
        return self._temporary.path / "cluster"

    def _plan(self) -> ClusterPlan:
        cluster_id = uuid_text(random_uuid(random.Random()))
        self._fixed_ports.claim(self._brokers)
        on_free_ports = plan_on_ports(free_ports(PORTS_PER_NODE * self._brokers))
        nodes = tuple(map(self._fixed_ports.applied_to, on_free_ports))
        return ClusterPlan(
            cluster_id, nodes, self._with_test_defaults(self._settings), self._secure
        )

    def _with_test_defaults(
        self, settings: Mapping[str, SettingValue]
    ) -> Mapping[str, SettingValue]:
        """Turn undeletion and the audit topic off unless `settings` name them. Add write caching if
        `close` removes the logs.
        """
        settings = {_UNDELETE_MS: 0, _AUDIT_TOPIC: "", **settings}
        is_removed = self._temporary is not None and "log.dirs" not in settings
        return {_WRITE_CACHING: True, **settings} if is_removed else settings

    def _wait_ready(self) -> None:
        all_nodes = set(self.node_ids)
        unready_nodes = set(all_nodes)

        def is_ready() -> bool:
            for node_id in sorted(unready_nodes):
                if self._brokers_known_to(node_id) != all_nodes:
                    return False
                unready_nodes.discard(node_id)
            return True

        self._cluster.wait_ready(is_ready, self._start_seconds_max)


def _setting_text(value: SettingValue) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)
