"""Keeps a client's connections and metadata (brokers, topics and leaders), and retries requests.

Requests that any broker can serve, such as Metadata, use one *control connection*. The broker at
its other end is the *control broker*. It is an ordinary broker, and unrelated to the cluster's
controller. Records use separate connections, one per broker, so that no request waits behind a long
poll.

The control broker may be cut off from its cluster, and keep serving outdated metadata. The client
therefore sometimes asks other brokers too. Such a broker is a *witness* (witnesses.py), and one
broker's Metadata response is its *view* (views.py). The broker with the newest view becomes the
control broker. Metadata is *confirmed* if enough brokers responded to the comparison. The client
compares views when:

- a leader epoch is lower than one that the client has seen;
- an operation keeps failing, or a refresh after an error returns unchanged leader epochs;
- the caller is about to make a decision that cannot be undone (`confirm`).
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import replace
from types import TracebackType
from typing import Final, Self

from ottla.client.connections.connection import Address, Connection
from ottla.client.connections.views import LeaderEpochs, brokers_of
from ottla.client.connections.witnesses import Witnesses
from ottla.client.errors import (
    ConnectionLostError,
    DeadlineError,
    NoClusterError,
    UnconfirmedError,
    mention_earlier_attempt,
    protocol_error,
    sentence,
)
from ottla.client.model import PartitionDescription, TopicDescription
from ottla.client.network import CLOSED, SocketNetwork
from ottla.client.options import BACKOFF_MS_MAX, BACKOFF_MS_MIN, ClientOptions
from ottla.core.backoff import Backoff
from ottla.core.errors import ConfigError, DecodeError, ErrorCode, OttlaError, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.message import Message
from ottla.protocol.messages.metadata_request import MetadataRequest, MetadataRequestTopic
from ottla.protocol.messages.metadata_response import (
    MetadataResponse,
    MetadataResponseTopic,
)

DEFAULT_PORT = 9092
_METADATA_VERSION_WITH_CURRENT_EPOCHS = 9
"""From this version on, the leader epochs in Metadata are reliable (see `fencing_epoch`)."""
SWITCH_BROKER_AFTER_MS: Final = 2_000
"""How long an operation fails before the client requests metadata from another broker.

An earlier switch could lead to a broker that has not applied the client's latest change yet.
"""


class ClientContext:
    """The base of the client classes: a context manager that calls `_finish` on exit."""

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._finish(has_failed=kind is not None)

    def _finish(self, *, has_failed: bool) -> None:
        """Close the client. `has_failed` is true if an exception leaves the ``with`` statement."""
        raise NotImplementedError


def parse_bootstrap(text: str) -> list[Address]:
    """Parse ``host:port,host:port`` into addresses. The port is optional.

    An IPv6 address with a port needs brackets. ConfigError names the invalid address.
    """
    addresses: list[Address] = []
    for part in text.split(","):
        entry = part.strip()
        if not entry:
            continue
        if entry.startswith("["):
            host, _, port = entry[1:].partition("]")
            port = port.removeprefix(":")
        elif entry.count(":") > 1:
            host, port = entry, ""
        else:
            host, _, port = entry.partition(":")
        if port.isascii() and port.isdigit():
            number = int(port)
        elif port:
            number = 0  # rejected below
        else:
            number = DEFAULT_PORT
        if not host or "/" in entry or not 1 <= number <= 65535:
            raise ConfigError(
                f"'{entry}' is not a bootstrap address; write host:port, and put commas between "
                "several"
            )
        addresses.append(Address(host, number))
    if not addresses:
        raise ConfigError(
            "no bootstrap address is given; write host:port, for example 127.0.0.1:9092"
        )
    return addresses


class Cluster(ClientContext):
    """The connections and metadata of one client. Only one thread may use it."""

    parallel_calls_max = 32
    """How many threads `ask_brokers` may use at once, each with the connection to one broker."""

    def __init__(self, bootstrap: str, options: ClientOptions) -> None:
        self.options = options
        self.bootstrap = parse_bootstrap(bootstrap)
        self.brokers: dict[int, Address] = {}
        self.topics: dict[str, TopicDescription] = {}
        self.stale = True
        """Whether the metadata may be outdated, because an error contradicts it. `refresh` clears
        this."""
        self._control: Connection | None = None
        self._connections: dict[int, Connection] = {}
        self._witnesses = Witnesses(options, self._connect, self._each)
        # The leader epochs that this client has seen, with which it detects outdated metadata.
        self._epochs = LeaderEpochs()
        self._was_connected = False
        self._has_current_epochs = True
        self._changes_sent = 0

    def _finish(self, *, has_failed: bool) -> None:
        self.close()

    def close(self) -> None:
        """Close every connection."""
        for connection in [self._control, *self._connections.values()]:
            if connection is not None:
                connection.close()
        self._control = None
        self._connections.clear()
        self._witnesses.close()

    def now_ms(self) -> int:
        return self.options.clock.now_ms()

    def control(self) -> Connection:
        """Return the control connection, and open one to any broker if necessary.

        Raises NoClusterError if no broker responds.
        """
        if self._control is not None:
            if not self._control.closed:
                return self._control
            self._witnesses.note_failure(self._control.address)
            self._control = None
        candidates = self._witnesses.order_by_reliability([*self.brokers.values(), *self.bootstrap])
        full_timeout_ms = self.options.connect_timeout_ms
        # Try each address with a short time-out first, so that a broker that hangs delays the
        # others only briefly. An address that timed out is tried again at the end, with the full
        # time-out.
        first_timeout_ms = (
            min(self._witnesses.step_ms, full_timeout_ms)
            if len(candidates) > 1
            else full_timeout_ms
        )
        attempts = [(address, first_timeout_ms) for address in candidates]
        reasons: dict[Address, str] = {}
        while attempts:
            address, step_ms = attempts.pop(0)
            started_ms = self.now_ms()
            try:
                self._control = self._connect(address, step_ms)
            except ConnectionLostError as error:
                reasons[address] = str(error)
                self._witnesses.note_failure(address)
                if step_ms < full_timeout_ms and self.now_ms() - started_ms >= step_ms - 1:
                    attempts.append((address, full_timeout_ms))
                continue
            self._witnesses.adapt_connect_timeout(self.now_ms() - started_ms)
            self._was_connected = True
            return self._control
        raise self._no_cluster_error(
            ", ".join(map(str, candidates)), dict.fromkeys(reasons.values())
        )

    def _connect(self, address: Address, step_ms: int) -> Connection:
        """Open a connection. `step_ms` limits each step, such as the TCP connect or ApiVersions."""
        connection = Connection.open(address, replace(self.options, connect_timeout_ms=step_ms))
        connection.on_change_sent = self._count_change
        return connection

    def _count_change(self) -> None:
        self._changes_sent += 1

    def _no_cluster_error(self, addresses: str, reasons: Collection[str]) -> NoClusterError:
        remedy = "start one with 'ottla up', or name another with --bootstrap or --cluster"
        network = self.options.network
        if isinstance(network, SocketNetwork) and network.uses_tls:
            # CLOSED is the reason text for a connection that the other side has closed.
            if any(CLOSED in reason or "_ALERT_" in reason for reason in reasons):
                remedy = (
                    "the broker may need a client certificate (--tls-cert, --tls-key), or refuse "
                    "this one or its user; the broker's log has the cause"
                )
        elif CLOSED in reasons:
            remedy += "; if the port uses TLS, add --tls-ca"
        problem = f"no cluster answers at {addresses} ({'; '.join(reasons)})"
        return NoClusterError(f"{problem}: {remedy}", problem=problem)

    def ask[Response: Message](
        self, key: ApiKey, message: Message, response_type: type[Response]
    ) -> Response:
        """Send a request to any broker, without retries."""
        return self.control().request(key, message, response_type)

    def connection(self, node_id: int, timeout_ms: int | None = None) -> Connection:
        """Return the connection for records to one broker, or raise ConnectionLostError.

        `timeout_ms` shortens the time-out for opening a new connection.
        """
        existing = self._connections.get(node_id)
        if existing is not None and not existing.closed:
            return existing
        address = self.brokers.get(node_id)
        if address is None:
            self.stale = True
            raise ConnectionLostError(f"broker {node_id} is not in the cluster at the moment")
        opened = self.open(address, timeout_ms)
        self._connections[node_id] = opened
        return opened

    def for_brokers[Result](
        self, node_ids: Iterable[int], function: Callable[[int], Result]
    ) -> list[Result]:
        """Call `function` with each broker id, and return the results. Raises the first error.

        The ids must be distinct. A subclass may run the calls in parallel. So `function` may use
        only this object's method `connection`, and only with the id that it received.
        """
        return self._each([*node_ids], function)

    def _each[Item, Result](
        self, items: Sequence[Item], function: Callable[[Item], Result]
    ) -> list[Result]:
        """Call `function` with each item in turn. A subclass may run the calls in parallel."""
        return [function(item) for item in items]

    def fencing_epoch(self, leader_epoch: int) -> int:
        """Return the value for a request's `current_leader_epoch`, given the epoch in the metadata.

        Before Kafka 2.4, the metadata can keep an old epoch during a reassignment. The leader would
        reject every request with that epoch (KAFKA-9212). For such brokers the result is -1, which
        turns the check off.
        """
        return leader_epoch if self._has_current_epochs else -1

    def open(self, address: Address, timeout_ms: int | None = None) -> Connection:
        """Open a new connection, which the caller must close.

        A ConnectionLostError from here names the broker as well as the reason.
        """
        full_timeout_ms = self.options.connect_timeout_ms
        try:
            return self._connect(address, min(timeout_ms or full_timeout_ms, full_timeout_ms))
        except ConnectionLostError as error:
            self._witnesses.note_failure(address)
            self.stale = True
            raise ConnectionLostError(
                f"the broker at {address} does not answer ({error})"
            ) from error

    def give_up(self, connection: Connection) -> ConnectionLostError:
        """Close a connection whose response is overdue. Return the error to report.

        A control connection to the same broker is closed too, because its requests would probably
        time out as well.
        """
        connection.close()
        self._witnesses.note_failure(connection.address)
        if self._control is not None and self._control.address == connection.address:
            self._control.close()
        self.stale = True
        return ConnectionLostError(f"the broker at {connection.address} does not answer")

    def metadata(
        self, topics: Iterable[str] | None, *, create: bool = False, compare: bool = False
    ) -> MetadataResponse:
        """Request the metadata of `topics` (None for all) without retries, and update `brokers`.

        With `create`, the cluster creates missing topics if its settings allow that. With
        `compare`, a few other brokers are asked too and the newest response is returned. That
        comparison is skipped if another one has just been made.

        Raises UnconfirmedError if the response has lower leader epochs than the client has seen,
        and too few other brokers respond to confirm them.
        """
        return self._metadata(topics, create=create, is_suspect=lambda _: compare)

    def refresh(self, topics: Iterable[str], *, create: bool = False) -> dict[str, ProtocolError]:
        """Update the metadata of `topics` with one request. Return the error of each topic without
        metadata."""
        return self._store_topics(
            self._metadata(
                topics,
                create=create,
                # After an error, unchanged epochs suggest that the control broker is outdated.
                is_suspect=lambda view: self.stale and self._epochs.equals(view),
            )
        )

    def confirm(self, topics: Iterable[str] | None = None, *, required: bool = True) -> None:
        """Compare the metadata of several brokers, and switch to the broker with the newest
        metadata.

        Call this before reading the metadata for a decision that cannot be undone. `topics` limits
        the comparison, and None means all topics.

        If `required` is true, all brokers are asked, and DeadlineError is raised if no majority
        responds. Otherwise only a few brokers are asked, and it is no error if they do not respond.
        """
        names = None if topics is None else [*topics]

        def attempt() -> None:
            if required:
                self.confirm_once(names)
            else:
                self._store_topics(self.metadata(names, compare=True))

        self.retry("confirming the metadata", attempt)

    def confirm_once(self, topics: Iterable[str] | None) -> MetadataResponse:
        """Confirm the metadata without retries. Raises UnconfirmedError if no majority responds."""
        request = _metadata_request(topics)
        view, absent_brokers = self._compare_with_other_brokers(
            request, self._request_metadata(request), asks_all=True
        )
        # The list of absent brokers is empty if a majority has responded.
        if absent_brokers:
            raise UnconfirmedError(
                f"the broker at {self.control().address} may be cut off from its cluster, and too "
                f"few brokers confirm its metadata; check {', '.join(map(str, absent_brokers))}"
            )
        self._store_topics(self._adopt_brokers_and_epochs(view))
        return view

    def check_leaders(self, topics: Iterable[str]) -> None:
        """Set `stale` if another broker knows newer leaders of these topics.

        A leader that is cut off from its cluster may not know that it was replaced. It then returns
        no error that would trigger a refresh.
        """
        sample = self._witnesses.sample(self.brokers.values())
        views = self._witnesses.ask(sample, _metadata_request(topics))
        if newer_brokers := [
            address for address, view in views.items() if self._epochs.is_behind(view)
        ]:
            self._switch_control_broker(newer_brokers[0])
            self.stale = True

    def _metadata(
        self,
        topics: Iterable[str] | None,
        *,
        create: bool,
        is_suspect: Callable[[MetadataResponse], bool],
    ) -> MetadataResponse:
        """Request metadata, and compare it with other brokers' views if it may be outdated.

        `is_suspect` receives the control broker's response, and returns whether to compare it
        although no leader epoch has fallen.
        """
        request = _metadata_request(topics)
        view = self._request_metadata(replace(request, allow_auto_topic_creation=create))
        if self._epochs.is_ahead_of(view) or (self._witnesses.is_due and is_suspect(view)):
            view, absent_brokers = self._compare_with_other_brokers(request, view)
            if self._epochs.rejects(view, self.now_ms(), is_confirmed=not absent_brokers):
                address = self.control().address
                raise UnconfirmedError(f"the broker at {address} reports outdated leaders")
        return self._adopt_brokers_and_epochs(view)

    def _request_metadata(self, request: MetadataRequest) -> MetadataResponse:
        is_first_list = request.topics is None and not self.brokers
        if is_first_list and self._witnesses.has_failed(self.control().address):
            # This broker has failed before, so it may be cut off from its cluster. It would then
            # reject a request for all topics, but still answer a request for no topics. Learn the
            # addresses of the other brokers first.
            self._adopt_brokers_and_epochs(
                self.ask(ApiKey.METADATA, _metadata_request([]), MetadataResponse)
            )
        view = self.ask(ApiKey.METADATA, request, MetadataResponse)
        version = self.control().version_of(ApiKey.METADATA)
        self._has_current_epochs = version >= _METADATA_VERSION_WITH_CURRENT_EPOCHS
        return view

    def _compare_with_other_brokers(
        self,
        request: MetadataRequest,
        control_view: MetadataResponse,
        *,
        asks_all: bool = False,
        prefers_others: bool = False,
    ) -> tuple[MetadataResponse, list[Address]]:
        """Ask other brokers for their metadata, and switch to the broker that has the newest.

        `Witnesses.compare` describes the arguments and the result.
        """
        control = self.control().address
        known_addresses = [*self.brokers.values(), *self.bootstrap]
        newest_broker, view, absent_brokers = self._witnesses.compare(
            request,
            control,
            control_view,
            known_addresses,
            asks_all=asks_all,
            prefers_others=prefers_others,
        )
        if newest_broker != control:
            self._switch_control_broker(newest_broker)
        return view, absent_brokers

    def _switch_control_broker(self, witness: Address) -> None:
        """Make the open connection to a witness the control connection."""
        if self._control is not None:
            self._control.close()
        self._control = self._witnesses.take(witness)

    def _try_another_broker(self) -> None:
        """Switch to another control broker, unless the current one has newer metadata than the
        others.

        The client also keeps its control broker if no other broker responds.
        """
        if self._control is None or self._control.closed:
            return
        request = _metadata_request([])
        with contextlib.suppress(OttlaError):
            control_view = self._control.request(
                ApiKey.METADATA, request, MetadataResponse, SWITCH_BROKER_AFTER_MS
            )
            self._adopt_brokers_and_epochs(
                self._compare_with_other_brokers(request, control_view, prefers_others=True)[0]
            )
            self.stale = True

    def _adopt_brokers_and_epochs(self, view: MetadataResponse) -> MetadataResponse:
        self._epochs.adopt(view)
        self.brokers = brokers_of(view)
        return view

    def _store_topics(self, view: MetadataResponse) -> dict[str, ProtocolError]:
        """Cache the topics of a view, clear `stale`, and return the error of each failed topic."""
        failures: dict[str, ProtocolError] = {}
        for topic in view.topics:
            name = topic.name or ""
            if topic.error_code:
                failures[name] = protocol_error(topic.error_code, f"topic '{name}'")
                if topic.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                    self.topics.pop(name, None)
            else:
                self.topics[name] = describe_topic(topic)
        self.stale = False
        return failures

    def topic(
        self, name: str, *, create: bool = False, wait_ms: int | None = None
    ) -> TopicDescription:
        """Return the metadata of a topic. The cluster is asked only if the topic is not known yet.

        If the topic does not exist, wait at most `wait_ms` for its creation. Raises ProtocolError
        if the topic does not exist, or if its name is illegal.
        """
        cached = self.topics.get(name)
        if cached is not None:
            return cached
        started_ms = self.now_ms()
        missing_topic_error: ProtocolError | None = None

        def attempt() -> TopicDescription:
            nonlocal missing_topic_error
            failure = self.refresh([name], create=create).get(name)
            description = self.topics.get(name)
            if description is not None:
                return description
            if failure is None:
                failure = protocol_error(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"topic '{name}'")
            waited_ms = self.now_ms() - started_ms
            is_unknown_topic = failure.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            if is_unknown_topic and wait_ms is not None and waited_ms >= wait_ms:
                missing_topic_error = failure
                raise _StopRetrying
            raise failure

        try:
            return self.retry(f"looking up topic '{name}'", attempt)
        except _StopRetrying:
            if missing_topic_error is None:
                raise
            raise missing_topic_error from None

    def leader(self, topic: str, partition: int) -> PartitionDescription | None:
        """Return the cached description of a partition, including its leader, or None if there is
        none.
        """
        description = self.topics.get(topic)
        if description is None or not 0 <= partition < len(description.partitions):
            return None
        return description.partitions[partition]

    def retry[Result](
        self, what: str, attempt: Callable[[], Result], timeout_ms: int | None = None
    ) -> Result:
        """Call `attempt` until it succeeds, fails for good, or the deadline passes.

        Retriable errors are lost connections, ProtocolErrors marked as retriable, and an
        unreachable cluster that was reached before. DeadlineError names `what` and the last reason.

        If an attempt has sent a change, DeadlineError says that the outcome is unknown. Even a
        retriable error code does not prove a failure: a controller or a coordinator may return it
        for a change that its successor commits. A later attempt's ProtocolError therefore mentions
        the earlier attempt, which may have caused it.
        """
        if timeout_ms is None:
            timeout_ms = self.options.timeout_ms
        deadline_ms = self.now_ms() + timeout_ms
        switch_broker_at_ms = self.now_ms() + SWITCH_BROKER_AFTER_MS
        backoff = Backoff(BACKOFF_MS_MIN, BACKOFF_MS_MAX)
        earlier_changes = self._changes_sent
        while True:
            has_unconfirmed_change = self._changes_sent > earlier_changes
            try:
                return attempt()
            except OttlaError as error:
                if not self.may_retry(error):
                    if has_unconfirmed_change and isinstance(error, ProtocolError):
                        mention_earlier_attempt(error)
                    raise
                # `sentence` returns the error's text without its error code.
                reason = sentence(error)
                if self.now_ms() + backoff.delay_ms >= deadline_ms:
                    within = f"within {timeout_ms / 1000:g} s"
                    outcome = (
                        f"was not confirmed {within}, so its outcome is unknown"
                        if self._changes_sent > earlier_changes
                        else f"did not succeed {within}"
                    )
                    raise DeadlineError(f"{what} {outcome}: {reason}") from error
            self.options.on_retry(f"{what}: {reason}; trying again")
            self.pause(backoff.next_delay_ms())
            if self.now_ms() >= switch_broker_at_ms:
                self._try_another_broker()
                switch_broker_at_ms = self.now_ms() + SWITCH_BROKER_AFTER_MS

    def may_retry(self, error: OttlaError) -> bool:
        """Return whether a retry may help."""
        match error:
            case NoClusterError():
                return self._was_connected
            case ProtocolError():
                return error.retriable
            case _:
                return isinstance(error, ConnectionLostError)

    def pause(self, milliseconds: int) -> None:
        """Sleep. The network implements the wait, so that a test can replace it."""
        self.options.network.wait((), milliseconds)

    def wait_responses(
        self, connections: Sequence[Connection], timeout_ms: int
    ) -> list[Connection]:
        """Wait for responses. Return the connections that have one, or that the broker has
        closed."""
        with_buffered_response = [
            connection for connection in connections if connection.has_response
        ]
        if with_buffered_response:
            return with_buffered_response
        ready = self.options.network.wait(
            [connection.transport for connection in connections], timeout_ms
        )
        return [connection for connection in connections if connection.transport in ready]


class _StopRetrying(OttlaError):
    """Ends `Cluster.retry` early with an error that it would otherwise retry."""


def _metadata_request(topics: Iterable[str] | None) -> MetadataRequest:
    request_topics = (
        None if topics is None else [MetadataRequestTopic(name=name) for name in topics]
    )
    return MetadataRequest(request_topics, allow_auto_topic_creation=False)


def describe_topic(topic: MetadataResponseTopic) -> TopicDescription:
    """Convert a topic of a Metadata response, whose error code must be 0."""
    partitions = sorted(topic.partitions, key=lambda partition: partition.partition_index)
    # Partitions are found by index: a list with gaps would send records to the wrong partition.
    if [p.partition_index for p in partitions] != list(range(len(partitions))):
        raise DecodeError(f"the metadata of topic '{topic.name}' lacks some of its partitions")
    return TopicDescription(
        name=topic.name or "",
        topic_id=topic.topic_id,
        internal=topic.is_internal,
        partitions=tuple(
            PartitionDescription(
                index=partition.partition_index,
                leader_id=partition.leader_id if partition.leader_id >= 0 else None,
                leader_epoch=partition.leader_epoch,
                replicas=tuple(partition.replica_nodes),
                isr=tuple(partition.isr_nodes),
                offline=tuple(partition.offline_replicas),
                leader_lacks_listener=partition.error_code == ErrorCode.LISTENER_NOT_FOUND,
            )
            for partition in partitions
        ),
    )


class Change:
    """Sends a request that is not idempotent, and remembers whether a response was lost.

    A connection may break after the broker has made the change. The next attempt then gets an
    error, such as "the topic exists already", that really means success.
    """

    def __init__(self, cluster: Cluster, done_code: ErrorCode) -> None:
        """Begin a change. `done_code` is the error that means that it was made before."""
        self._cluster = cluster
        self._done_code = done_code
        self._is_response_lost = False
        self.attempt_count = 0

    def ask[Response: Message](
        self, key: ApiKey, request: Message, response: type[Response]
    ) -> Response:
        """Send the request once."""
        self.attempt_count += 1
        try:
            return self._cluster.ask(key, request, response)
        except ConnectionLostError:
            self._is_response_lost = True
            raise

    def was_made(self, code: int) -> bool:
        """Return whether `code` means that an earlier attempt made the change."""
        return self._is_response_lost and code == self._done_code
