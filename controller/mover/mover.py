"""The active controller's task that periodically plans and commits replica moves.

Operators set goals, and so does healing. In each round, the mover compares the goals with the
metadata and the brokers' disk reports, and proposes the next moves. rounds.py contains the planning
itself.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import partial
from importlib import import_module
from typing import Final

from controller.active.active_controller import PROPOSAL_TIMEOUT_MS, ActiveController
from controller.active.sessions import Sessions
from controller.generated import control_pb2
from controller.generated import metadata_pb2 as pb
from controller.image import MetadataImage
from controller.metadata.goals import Goal
from controller.metadata.state import ClusterState, MoveReason
from controller.mover.history import MoverHistory
from controller.partitions.healing_policy import HealingPolicy, is_paused
from controller.quorum.metadata_log import ProposalOutcomeUnknown
from controller.settings import ControllerSettings
from ottla.core.clock import Clock
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.steps import Action, manual_step
from ottla.protocol.calls.healing import HealingStatus, Obstacle
from storage.process.interpreter import compute_in_thread
lazy from controller.mover.disks import DiskReports
lazy from controller.mover.requests import add_directories
lazy from controller.mover.rounds import RoundOutcome, decide_round

logger = logging.getLogger(__name__)

ROUND_PAUSE_MS_MAX: Final = 20_000
PAUSE_TO_WORK_RATIO: Final = 10
"""The pause after a planning round lasts this many times as long as the round."""
DISK_REPORT_AGE_MS_MAX: Final = 60_000
DISK_REPORT_WAIT_MS_MAX: Final = 5_000
PROBLEMS_MAX: Final = 10
PLANNING_FAILED_OBSTACLE: Final = Obstacle.with_steps(
    "the planning has failed",
    manual_step(Action.INVESTIGATE, "report the error in the controller's log"),
)


class Mover:
    """Runs the rounds that turn goals into moves.

    The mover measures time by adding up the sleeps that it requests between rounds. Neither a wrong
    clock nor a stall of this process can therefore make a broker count as dead. `propose` receives
    a command and its time limit.
    """

    def __init__(
        self,
        active: ActiveController,
        image: MetadataImage,
        sessions: Sessions,
        settings: ControllerSettings,
        clock: Clock,
        propose: Callable[[pb.Command, int], Awaitable[pb.Result]],
    ) -> None:
        self.healing_change_count = 0
        """The number of moves that healing has begun or cancelled in this process."""
        self.outcome: RoundOutcome | None = None
        """The outcome of the last round, or None while there is no work."""
        self.has_failed = False
        """Whether the last round has raised an error."""
        self._active = active
        self._image = image
        self._sessions = sessions
        self._settings = settings
        self._clock = clock
        self._propose = propose
        self._history = MoverHistory()
        self._now_ms = 0
        self._planning_lock = asyncio.Lock()

    @property
    def state(self) -> ClusterState:
        return self._image.state

    @property
    def healing_status(self) -> HealingStatus:
        """The status of healing as of the last round.

        If an operator has paused or resumed healing since then, the status reflects that at once.
        """
        if not self._policy().is_enabled:
            return HealingStatus()
        if self.has_failed:
            return HealingStatus("blocked", obstacles=(PLANNING_FAILED_OBSTACLE,))
        if self.outcome is None or self.outcome.healing.state == "off":
            last = HealingStatus("waiting", waiting=("the controller examines the cluster",))
        else:
            last = self.outcome.healing
        paused = is_paused(self.state)
        if paused == (last.state == "paused"):
            return last
        return HealingStatus("paused" if paused else "waiting", last.moves)

    def problems(self) -> Iterator[Problem]:
        """Yield the problems that block healing or a move until an operator acts."""
        healing_obstacles = self.healing_status.obstacles
        for obstacle in healing_obstacles:
            yield Problem.with_steps(
                ProblemKind.HEALING_BLOCKED,
                f"healing is blocked: {obstacle.cause}",
                *obstacle.steps,
            )
        if self.outcome is not None:
            progresses = (self.outcome.moves, *self.outcome.goals.values())
            obstacles = dict.fromkeys(
                obstacle for progress in progresses for obstacle in progress.obstacles
            )
            for obstacle in [
                obstacle for obstacle in obstacles if obstacle not in healing_obstacles
            ][:PROBLEMS_MAX]:
                yield Problem.with_steps(
                    ProblemKind.MOVE_BLOCKED,
                    f"a move is blocked: {obstacle.cause}",
                    *obstacle.steps,
                )

    # ---- rounds

    async def run(self) -> None:
        """Run rounds whenever there is work, until cancelled. Without work, no timer runs and no
        planner is loaded.
        """
        while True:
            controller_epoch = self._active.controller_epoch
            if controller_epoch is None:
                self._reset()
                await self._active.changed.wait()
            elif self._has_work():
                await self._run_rounds(controller_epoch)
                self._reset()
            else:
                self._reset()
                await self._image.changed.wait()
                await asyncio.sleep(
                    self._settings.healing_round_ms / 1000
                )  # changes come in bursts

    def _policy(self) -> HealingPolicy:
        return HealingPolicy.of(self.state, self._settings)

    def _has_work(self) -> bool:
        state = self.state
        if self._policy().is_enabled or state.active_goals():
            return True
        # Rounds also run during a user's reassignment, to report why it is delayed.
        return any(p.is_reassigning for p in state.partitions())

    async def _run_rounds(self, controller_epoch: int) -> None:
        # Import the planner in a thread, so that the import does not block the event loop.
        """Run rounds while there is work and this controller epoch lasts."""
        await compute_in_thread(partial(import_module, "controller.mover.rounds"))
        planned_offset = None
        while self._active.controller_epoch == controller_epoch and self._has_work():
            began_ms = self._clock.now_ms()
            if (
                self.outcome is None
                or not self.outcome.is_idle
                or planned_offset != self._image.offset
            ):
                planned_offset = self._image.offset
                await self._try_round()
            pause_ms = min(
                PAUSE_TO_WORK_RATIO * (self._clock.now_ms() - began_ms), ROUND_PAUSE_MS_MAX
            )
            pause_ms = max(pause_ms, self._settings.healing_round_ms)
            await asyncio.sleep(pause_ms / 1000)
            self._now_ms += pause_ms

    def _reset(self) -> None:
        self.outcome, self.has_failed = None, False
        self._history, self._now_ms = MoverHistory(), 0

    async def _try_round(self) -> None:
        """Run one round and log its errors.

        Then ask for the disk reports that the next round needs.
        """
        try:
            await self.run_round()
        except (ProtocolError, ProposalOutcomeUnknown) as error:
            logger.info("the moves continue later: %s", error)
        # Do not crash: the next active controller would hit the same planning bug, and crash too.
        except Exception:
            if not self.has_failed:
                logger.exception("the moves cannot be planned")
            self.outcome, self.has_failed = None, True
        if self.outcome is not None and self.outcome.needs_disk_reports:
            for session in self._sessions.all():
                session.request_disk_report()

    async def run_round(self, stated: Sequence[Goal] = (), *, commits: bool = True) -> RoundOutcome:
        """Plan one round, and commit its changes if `commits` is true.

        `stated` contains the goals that an operator sets in this round. Raises ProtocolError or
        ProposalOutcomeUnknown.
        """
        async with self._planning_lock:
            state, history = self.state.copy(), self._history.copy()
            decide = partial(decide_round, state, self.reports(), self._policy(), history)
            outcome = await compute_in_thread(partial(decide, self._now_ms, stated))
            if commits and self._active.controller_epoch == state.controller_epoch:
                self._record_outcome(outcome, history)
            if commits and outcome.has_changes:
                result = await self.commit(pb.Command(pursue_goals=outcome.command), state)
                self._log_changes(outcome, result, state)
            return outcome

    def _record_outcome(self, outcome: RoundOutcome, history: MoverHistory) -> None:
        healing = outcome.healing
        if healing.state != self.healing_status.state:
            logger.info("healing is %s", "; ".join((healing.state, *healing.waiting)))
        self.outcome, self.has_failed, self._history = outcome, False, history

    async def commit(self, command: pb.Command, planned_on: ClusterState) -> pb.Result:
        """Propose a command, and return its result. Raises the command's ProtocolError, or
        ProposalOutcomeUnknown.

        `planned_on` is the state from which the command was planned. The command carries that
        state's controller epoch.
        """
        command.controller_epoch = planned_on.controller_epoch
        result = await self._propose(command, PROPOSAL_TIMEOUT_MS)
        if result.error_code:
            raise ProtocolError(ErrorCode(result.error_code), result.message)
        return result

    def _log_changes(self, outcome: RoundOutcome, result: pb.Result, state: ClusterState) -> None:
        begun = {(partition.topic, partition.index) for partition in result.partitions}
        for move in outcome.command.moves:
            name = (state.topics[move.topic_id].name, move.index)
            if name in begun:
                is_of_healing = MoveReason(move.reason).is_from_healing
                self.healing_change_count += is_of_healing
                initiator = "healing" if is_of_healing else "the controller"
                logger.info("%s reassigns %s-%d %s", initiator, *name, outcome.explanations[name])
        for broker_id in outcome.command.filled_broker_ids:
            logger.info("healing has filled broker %d", broker_id)

    # ---- reports

    def reports(self) -> dict[int, control_pb2.DiskReport]:
        """Return the recent disk reports, by broker id.

        While the mover is not asking for reports, nothing refreshes the old ones, so they expire
        sooner.
        """
        now_ms = self._clock.now_ms()
        is_asking = self.outcome is not None and self.outcome.needs_disk_reports
        age_ms_max = DISK_REPORT_AGE_MS_MAX if is_asking else 2 * DISK_REPORT_WAIT_MS_MAX
        return {
            session.broker_id: session.disks
            for session in self._sessions.all()
            if session.disks is not None and now_ms - session.disks_ms <= age_ms_max
        }

    async def add_directories(self, command: pb.ReassignPartitions, timeout_ms: int) -> None:
        """Choose log directories for the new replicas of a reassignment that was requested through
        Kafka's API, and add them to `command`. Such a request does not pass through the mover's
        planning, which normally chooses them.
        """
        state = self.state
        targets = {
            b for reassignment in command.partitions for b in reassignment.target.replicas
        } & {*state.brokers}
        has_choice = any(len(state.brokers[b].directory_ids) > 1 for b in targets)
        if not has_choice:
            return
        await compute_in_thread(partial(import_module, "controller.mover.requests"))
        await self.refresh_disk_reports(min(timeout_ms // 4, DISK_REPORT_WAIT_MS_MAX))
        state, reports = self.state.copy(), self.reports()
        await compute_in_thread(lambda: add_directories(state, DiskReports(reports), command))

    async def refresh_disk_reports(self, wait_ms_max: int = DISK_REPORT_WAIT_MS_MAX) -> None:
        """Ask all live brokers for disk reports, and wait at most `wait_ms_max` for them."""
        before = self.reports()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(wait_ms_max / 1000):
                asked_sessions = set()
                while self._lacks_newer_report(before):
                    for session in self._sessions.all():
                        if session not in asked_sessions:
                            asked_sessions.add(session)
                            session.request_disk_report()
                    await self._sessions.changed.wait()

    def _lacks_newer_report(self, before: dict[int, control_pb2.DiskReport]) -> bool:
        """Return whether any live broker has sent no report since those in `before`."""
        reports, live = self.reports(), filter(self.state.is_active, self.state.brokers)
        return any(b not in reports or reports[b] is before.get(b) for b in live)
