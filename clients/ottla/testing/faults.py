"""The methods of `Cluster` that inject faults into its nodes. docs/test-faults.md describes them.

This process owns the list of faults. After each change it sends the whole list of that kind as a
kept command, so a node that starts or resumes later receives the same faults.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Final, NamedTuple

from ottla.core.errors import ConfigError, ErrorCode
from ottla.local.control import Control
from ottla.local.plan import ClusterPlan
from ottla.local.tally import Tally
from ottla.protocol.api import ApiKey
from ottla.testing.fault import Fault, RequestFault
from ottla.testing.fault_arguments import (
    api_named,
    check_seconds,
    check_times,
    check_topic,
    error_named,
)

FAULTS_MAX: Final = 1_000


class _Active(NamedTuple):
    command: str
    fields: dict[str, Any]
    tally: Tally


class Faults:
    """See the module. Wrong arguments raise ConfigError."""

    def __init__(self, control: Control, plan: Callable[[], ClusterPlan]) -> None:
        self.__control = control
        self.__plan = plan
        self.__ids = itertools.count(1)
        self.__active: dict[int, _Active] = {}
        self._outdated: set[int] = set()
        """Nodes that the latest partitions cut off from the quorum. Their metadata may be old."""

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

        `times` counts requests in the whole cluster. Without it, the fault lasts until it is
        undone. `node` and `topic` limit it to one broker and to one topic.
        """
        code = error_named(error)
        return self.__add_for_requests(code.name, api, times, node, topic, error=int(code))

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
        return self.__add_for_requests(name, api, times, node, topic, seconds=seconds)

    def partition(
        self, nodes: int | Iterable[int], others: int | Iterable[int] | None = None
    ) -> Fault:
        """Silence all traffic between `nodes` and `others`, by default all other nodes.

        Clients still reach every node. Several partitions add up.
        """
        ports = {str(node.node_id): node.internal_port for node in self.__plan().nodes}
        one = self.__side(nodes)
        other = set(map(int, ports)) - one if others is None else self.__side(others)
        if not one or not other:
            raise ConfigError("a partition needs at least one node on each side")
        if one & other:
            raise ConfigError(f"node {min(one & other)} cannot be on both sides of a partition")
        sides = [sorted(one), sorted(other)]
        undo, _ = self.__add("partitions", sides=sides, ports=ports)
        self._outdated = self._without_quorum()
        return Fault(f"partition between {sides[0]} and {sides[1]}", undo)

    def heal(self) -> None:
        """End all partitions. This does not wait for replicas to catch up: see `wait_in_sync`."""
        self.__end([fault["id"] for fault in self.__of("partitions")])

    def slow_disk(self, node: int, seconds: float = 0.05) -> Fault:
        """Make each write and sync in the node's log directories take `seconds` longer."""
        check_seconds(seconds)
        undo, _ = self.__add("slow_disks", node=self.__known(node), seconds=seconds)
        return Fault(f"slow disk of node {node}", undo)

    def fill_disk(self, node: int) -> Fault:
        """Make the node's log directories report no free space, and refuse writes with ENOSPC."""
        undo, _ = self.__add("full_disks", node=self.__known(node))
        return Fault(f"full disk of node {node}", undo)

    def clear_faults(self) -> None:
        """Undo every `fail`, `delay`, `partition`, `slow_disk` and `fill_disk`."""
        self.__end(list(self.__active))

    def _forget_faults(self) -> None:
        """The nodes have ended."""
        while self.__active:
            self.__active.popitem()[1].tally.close()

    def __add_for_requests(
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
        node = None if node is None else self.__known(node)
        undo, tally = self.__add(
            "request_faults", api=int(spec.key), times=times, node=node, topic=topic, **effect
        )
        return RequestFault(f"{name} for {spec.name}", undo, tally)

    def __add(self, command: str, **fields: Any) -> tuple[Callable[[], None], Tally]:
        """Put a fault in force. Return the function that ends it, and its tally."""
        self.__plan()  # raises if the cluster does not run
        if len(self.__active) >= FAULTS_MAX:
            raise ConfigError(f"the cluster has {FAULTS_MAX} faults; call clear_faults() first")
        fault_id = fields["id"] = next(self.__ids)
        tally = Tally(self.__control.folder, fault_id, fields.get("times"))
        tally.open()
        try:
            self.__control.keep(command, faults=[*self.__of(command), fields])
        except BaseException:
            tally.close()
            raise
        self.__active[fault_id] = _Active(command, fields, tally)
        return partial(self.__end, [fault_id]), tally

    def __end(self, fault_ids: list[int]) -> None:
        ended = [self.__active.pop(one) for one in fault_ids if one in self.__active]
        for fault in ended:
            fault.tally.close()
        for command in dict.fromkeys(fault.command for fault in ended):
            self.__control.keep(command, faults=self.__of(command))

    def __of(self, command: str) -> list[dict[str, Any]]:
        return [fault.fields for fault in self.__active.values() if fault.command == command]

    def __known(self, node: int) -> int:
        if not isinstance(node, int):
            raise ConfigError(f"name a node by its id, such as 1, not {node!r}")
        return self.__plan().node(node).node_id

    def __side(self, nodes: int | Iterable[int]) -> set[int]:
        return set(map(self.__known, nodes if isinstance(nodes, Iterable) else [nodes]))

    def _without_quorum(self) -> set[int]:
        voters = {voter.node_id for voter in self.__plan().voters}
        reached = {node.node_id: set(voters) for node in self.__plan().nodes}
        for fault in self.__of("partitions"):
            for one, other in itertools.product(*fault["sides"]):
                reached[one].discard(other)
                reached[other].discard(one)
        return {node for node, found in reached.items() if 2 * len(found) <= len(voters)}
