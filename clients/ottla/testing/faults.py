"""The methods of `Cluster` that inject faults into its nodes.

docs/develop/test-faults.md describes them.

In this file, a *partition* is a network partition between nodes. A fault *hits* a request when it
fails or delays that request.
"""

from __future__ import annotations

import difflib
import itertools
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any, Final, NamedTuple, Self

from ottla.core.errors import ConfigError, ErrorCode, OttlaError
from ottla.protocol.api import API_SPECS, ApiKey, ApiSpec
from ottla.protocol.entities import EntityType, paths
from ottla.tools.local.control import Control, HitCounter
from ottla.tools.local.plan import ClusterPlan
from ottla.tools.local.unpatched import monotonic, sleep

_POLL_SECONDS: Final = 0.005


FAULTS_MAX: Final = 1_000


SECONDS_MAX: Final = 3_600
"""The longest delay that a fault may add to a response or a disk write, inclusive."""


class Fault:
    """A fault that is in force until `undo`, or until the end of its ``with`` block."""

    def __init__(self, name: str, undo: Callable[[], None]) -> None:
        self._name = name
        self._undo = undo

    def __repr__(self) -> str:
        return f"<{self._name}>"

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.undo()

    def undo(self) -> None:
        """End the fault. Does nothing if it has ended."""
        self._undo()


class RequestFault(Fault):
    """A fault that fails or delays requests."""

    def __init__(self, name: str, undo: Callable[[], None], tally: HitCounter) -> None:
        super().__init__(name, undo)
        self._counter = tally  # the parameter keeps its released name

    @property
    def hits(self) -> int:
        """How many requests the fault has hit in the whole cluster.

        The count remains after `undo`.
        """
        return self._counter.hits()

    def wait(self, hits: int = 1, seconds_max: float = 30.0) -> None:
        """Wait until the fault has hit `hits` requests. Raises OttlaError after `seconds_max`."""
        deadline = monotonic() + seconds_max
        while self.hits < hits:
            if monotonic() > deadline:
                raise OttlaError(
                    f"{self._name} hit {self.hits} of {hits} requests within {seconds_max:g} s"
                )
            sleep(_POLL_SECONDS)


class _ActiveFault(NamedTuple):
    command: str
    fields: dict[str, Any]
    counter: HitCounter


class Faults:
    """The faults that are in force in a cluster.

    This process owns the list of faults. When a fault is added or ended, it sends all faults of the
    same kind to the nodes as one command. `Control.keep` stores that command and repeats it, so a
    node that starts or resumes later receives the same faults.

    Wrong arguments raise ConfigError.
    """

    def __init__(self, control: Control, plan: Callable[[], ClusterPlan]) -> None:
        self.__control = control
        self.__plan = plan
        self.__ids = itertools.count(1)
        self.__active: dict[int, _ActiveFault] = {}
        self._interrupted_nodes: list[int] = []
        """The nodes that were paused or cut off from the quorum, the latest last.

        Until such a node has caught up, it reports old leaders, ISRs and end offsets."""

    def fail(
        self,
        api: str | ApiKey,
        error: ErrorCode | str | int,
        *,
        times: int | None = None,
        node: int | None = None,
        topic: str | None = None,
    ) -> RequestFault:
        """Respond to requests of `api`, such as "Produce", with `error` instead of serving them.

        `times` is the number of requests to fail, counted over the whole cluster. Without `times`,
        the fault lasts until it is undone. `node` and `topic` limit the fault to one broker and to
        one topic.
        """
        code = error_named(error)
        return self.__add_request_fault(code.name, api, times, node, topic, error=int(code))

    def delay(
        self,
        api: str | ApiKey,
        seconds: float,
        *,
        times: int | None = None,
        node: int | None = None,
        topic: str | None = None,
    ) -> RequestFault:
        """Serve requests of `api` at once, but send their responses `seconds` later.

        Later responses on the same connection wait too. The other arguments are those of `fail`.
        """
        check_seconds(seconds)
        name = f"delay of {seconds:g} s"
        return self.__add_request_fault(name, api, times, node, topic, seconds=seconds)

    def partition(
        self, nodes: int | Iterable[int], others: int | Iterable[int] | None = None
    ) -> Fault:
        """Create a network partition: drop all traffic between `nodes` and `others`, which defaults
        to all other nodes.

        Clients still reach every node. Several network partitions can be active at once.
        """
        ports = {str(node.node_id): node.internal_port for node in self.__plan().nodes}
        side = self.__check_node_ids(nodes)
        other_side = (
            set(map(int, ports)) - side if others is None else self.__check_node_ids(others)
        )
        if not side or not other_side:
            raise ConfigError("a partition needs at least one node on each side")
        if side & other_side:
            raise ConfigError(
                f"node {min(side & other_side)} cannot be on both sides of a partition"
            )
        sides = [sorted(side), sorted(other_side)]
        undo, _ = self.__add_fault("partitions", sides=sides, ports=ports)
        self._record_interrupted_nodes(self._nodes_without_quorum())
        return Fault(f"partition between {sides[0]} and {sides[1]}", undo)

    def heal(self) -> None:
        """End all network partitions. This does not wait for replicas to catch up: see
        `wait_in_sync`.
        """
        self.__end_faults([fault["id"] for fault in self.__faults_of_kind("partitions")])

    def slow_disk(self, node: int, seconds: float = 0.05) -> Fault:
        """Make each write and sync in the node's log directories take `seconds` longer."""
        check_seconds(seconds)
        undo, _ = self.__add_fault("slow_disks", node=self.__check_node_id(node), seconds=seconds)
        return Fault(f"slow disk of node {node}", undo)

    def fill_disk(self, node: int) -> Fault:
        """Make the node's log directories report no free space, and refuse writes with ENOSPC."""
        undo, _ = self.__add_fault("full_disks", node=self.__check_node_id(node))
        return Fault(f"full disk of node {node}", undo)

    def clear_faults(self) -> None:
        """Undo every `fail`, `delay`, `partition`, `slow_disk` and `fill_disk`."""
        self.__end_faults(list(self.__active))

    def _describe_faults(self) -> list[str]:
        lines = []
        for command, fields, counter in list(self.__active.values()):
            if command != "request_faults":
                lines.append(f"A fault is in force: {command.replace('_', ' ')}")
            # A fault that has reached its number of hits is used up, and is not listed.
            elif counter.hits() != fields["times"]:
                effect = ErrorCode(fields["error"]).name if "error" in fields else "a delay"
                lines.append(f"A fault is in force: {effect} for {ApiKey(fields['api']).name}")
        return lines

    def _forget_faults(self) -> None:
        """Forget all faults without contacting the nodes, which have ended."""
        while self.__active:
            self.__active.popitem()[1].counter.close()

    def __add_request_fault(
        self,
        name: str,
        api: str | ApiKey,
        times: int | None,
        node: int | None,
        topic: str | None,
        **effect: float,
    ) -> RequestFault:
        spec = api_named(api)
        check_times(times)
        check_topic(spec, topic)
        node = None if node is None else self.__check_node_id(node)
        undo, counter = self.__add_fault(
            "request_faults", api=int(spec.key), times=times, node=node, topic=topic, **effect
        )
        return RequestFault(f"{name} for {spec.name}", undo, counter)

    def __add_fault(self, command: str, **fields: Any) -> tuple[Callable[[], None], HitCounter]:
        """Activate a fault. Returns the function that ends the fault, and its hit counter."""
        self.__plan()  # raises if the cluster does not run
        if len(self.__active) >= FAULTS_MAX:
            raise ConfigError(f"the cluster has {FAULTS_MAX} faults; call clear_faults() first")
        fault_id = fields["id"] = next(self.__ids)
        counter = HitCounter(self.__control.folder, fault_id, fields.get("times"))
        counter.open()
        try:
            self.__control.keep(command, faults=[*self.__faults_of_kind(command), fields])
        except BaseException:
            counter.close()
            raise
        self.__active[fault_id] = _ActiveFault(command, fields, counter)
        return partial(self.__end_faults, [fault_id]), counter

    def __end_faults(self, fault_ids: list[int]) -> None:
        ended = [self.__active.pop(fault_id) for fault_id in fault_ids if fault_id in self.__active]
        for fault in ended:
            fault.counter.close()
        for command in dict.fromkeys(fault.command for fault in ended):
            self.__control.keep(command, faults=self.__faults_of_kind(command))

    def __faults_of_kind(self, command: str) -> list[dict[str, Any]]:
        faults = list(self.__active.values())  # another thread may add or end a fault
        return [fault.fields for fault in faults if fault.command == command]

    def __check_node_id(self, node: int) -> int:
        if not isinstance(node, int):
            raise ConfigError(f"name a node by its id, such as 1, not {node!r}")
        return self.__plan().node(node).node_id

    def __check_node_ids(self, nodes: int | Iterable[int]) -> set[int]:
        return set(map(self.__check_node_id, nodes if isinstance(nodes, Iterable) else [nodes]))

    def _record_interrupted_nodes(self, node_ids: set[int]) -> None:
        """Record that these nodes were paused or cut off, so their metadata may be outdated."""
        earlier = [node_id for node_id in self._interrupted_nodes if node_id not in node_ids]
        self._interrupted_nodes = earlier + sorted(node_ids)

    def _nodes_by_metadata_freshness(self) -> list[int]:
        """Return all node ids, beginning with the nodes whose metadata is most likely current.

        Nodes that were paused or cut off come last. Any thread may call this method.
        """
        interrupted = self._interrupted_nodes
        others = [node.node_id for node in self.__plan().nodes if node.node_id not in interrupted]
        paused, cut_off = self.__control.paused(), self._nodes_without_quorum()
        return sorted(
            others + interrupted, key=lambda node_id: (node_id in paused, node_id in cut_off)
        )

    def _nodes_without_quorum(self) -> set[int]:
        """Return the nodes that the network partitions cut off from a majority of the voters."""
        voters = {voter.node_id for voter in self.__plan().voters}
        reachable_voters = {node.node_id: set(voters) for node in self.__plan().nodes}
        for fault in self.__faults_of_kind("partitions"):
            for first, second in itertools.product(*fault["sides"]):
                reachable_voters[first].discard(second)
                reachable_voters[second].discard(first)
        return {
            node
            for node, reachable in reachable_voters.items()
            if 2 * len(reachable) <= len(voters)
        }


def api_named(api: str | ApiKey) -> ApiSpec:
    name = api.name if isinstance(api, ApiKey) else str(api)
    return _look_up_name("API", name, {spec.name: spec for spec in API_SPECS}, "Produce")


def error_named(error: ErrorCode | str | int) -> ErrorCode:
    name = next((code.name for code in ErrorCode if code == error), str(error))
    code = _look_up_name("error code", name, ErrorCode.__members__, "NOT_LEADER_OR_FOLLOWER")
    if code is ErrorCode.NONE:
        raise ConfigError("NONE is not an error; to end a fault, call its undo()")
    return code


def check_topic(api: ApiSpec, topic: object) -> None:
    if topic is None:
        return
    if not isinstance(topic, str) or not topic:
        raise ConfigError(f"topic must be the name of one topic, not {topic!r}")
    entity_types = {kind for kind, _ in paths(api.request_type, api.max_version)}
    # A ShareFetch request lists only the partitions that were added to or removed from its session,
    # so most requests do not contain the topic.
    if api.key is ApiKey.SHARE_FETCH or not entity_types & {
        EntityType.TOPIC_NAME,
        EntityType.TOPIC_ID,
    }:
        raise ConfigError(f"{api.name} requests cannot be chosen by topic; leave topic out")


def check_times(times: object) -> None:
    if times is not None and (not isinstance(times, int) or times < 1):
        raise ConfigError(f"times must be a whole number from 1, or None, not {times!r}")


def check_seconds(seconds: object) -> None:
    if not isinstance(seconds, int | float) or not 0 < seconds <= SECONDS_MAX:
        raise ConfigError(f"seconds must be above 0 and at most {SECONDS_MAX}, not {seconds!r}")


def _look_up_name[T](kind: str, name: str, known: Mapping[str, T], example: str) -> T:
    spellings = {_normalize_name(known_name): known_name for known_name in known}
    if _normalize_name(name) in spellings:
        return known[spellings[_normalize_name(name)]]
    similar_names = [
        spellings[match]
        for match in difflib.get_close_matches(_normalize_name(name), spellings, n=2)
    ]
    hint = (
        f"did you mean {' or '.join(similar_names)}?"
        if similar_names
        else f"use Kafka's name, like {example}"
    )
    raise ConfigError(f"brokers have no {kind} {name!r}; {hint}")


def _normalize_name(name: str) -> str:
    return name.replace("_", "").lower()
