"""A controller in one call, for what brokers have decided: no network, no log."""

from __future__ import annotations

import random

from broker.control.commands import CommandOutcome
from broker.control.metadata_cache import MetadataCache
from controller.decisions.additions import ProposalContext
from controller.decisions.commands import apply, check_bounds, fill_in_command
from controller.generated import control_pb2
from controller.generated import metadata_pb2 as pb
from controller.settings import ControllerSettings
from ottla.core.clock import ManualClock
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.controller.cluster_states import CLUSTER, Cluster


class DecidingController:
    """Decides commands on `cluster`, by default one broker, and updates the cache.

    With `repeat`, each command is decided twice, as when the first response was lost.
    """

    def __init__(self, cluster: Cluster | None = None) -> None:
        self.cluster = cluster or Cluster(1)
        self.cache = MetadataCache()
        self.commands: list[pb.Command] = []
        self.repeat = False
        self.clock = ManualClock()
        self.proposer = ProposalContext(
            ControllerSettings(1, CLUSTER), self.clock, random.Random(1), lambda command: True
        )
        self.tell()

    def tell(self) -> None:
        self.cache.install(self.cluster.state, self.cluster.index, 1)

    async def execute(
        self,
        command: pb.Command,
        timeout_ms: int,
        *,
        wait_for_brokers: bool,
        done_if: ErrorCode | None = None,
    ) -> CommandOutcome:
        check_bounds(command)
        fill_in_command(command, self.proposer)
        self.commands.append(pb.Command.FromString(command.SerializeToString()))
        command.controller_epoch = 1
        attempts = 2 if self.repeat else 1
        for _ in range(attempts):
            self.cluster.index += 1
            result = apply(self.cluster.state, self.cluster.index, command).result
        self.tell()
        if result.error_code and not (self.repeat and result.error_code == done_if):
            raise ProtocolError(ErrorCode(result.error_code), result.message)
        response = control_pb2.ExecuteResponse(offset=self.cluster.index, result=result)
        return CommandOutcome(response, self.repeat)
