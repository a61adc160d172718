"""Serves `ottla broker serve-reads`, by which an operator lets an isolated broker serve reads.

A broker is *confirmed* while the active controller promises that no other broker has taken over its
partitions. A broker without this promise asks the other brokers. Their responses are the `Verdict`,
and a broker that does not respond is *silent*. A silent broker may have become the leader, so this
broker refuses reads. With this command, the operator declares the silent brokers dead.
"""

from __future__ import annotations

import logging

from broker.api.handlers.calls.serving import CallContext, CallHandler
from broker.confirmation.confirmation import isolation_steps
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.standing import IsolationStatus
from ottla.core.health.steps import remedy_text
from ottla.protocol.calls import table
from ottla.protocol.calls.call import NoArguments
lazy from broker.confirmation.verdict import Verdict
lazy from controller.metadata.state import ClusterState

logger = logging.getLogger(__name__)


async def allow_reads_while_isolated(
    context: CallContext, arguments: NoArguments
) -> IsolationStatus:
    """Let an isolated broker serve reads, and return its status before the change.

    A broker that is not confirmed first waits for the other nodes to respond.
    """
    services = context.services
    if (confirmation := services.confirmation) is None:
        raise ProtocolError(ErrorCode.INVALID_REQUEST, "this broker is never isolated")
    verdict = None if confirmation.is_confirmed() else await confirmation.wait(is_read=True)
    refusal = _refusal_reason(services.node_id, verdict, services.metadata.state)
    problem = next(confirmation.problems(), None)
    if not context.validate_only:
        if refusal:
            raise ProtocolError(ErrorCode.INVALID_REQUEST, refusal)
        logger.warning(
            "%s declares the silent brokers dead, so this broker serves reads until a silent "
            "node responds",
            context.session.principal,
        )
        confirmation.declare_silent_brokers_dead()
    if problem is None and verdict is not None and (verdict.is_cut_off or verdict.is_outnumbered):
        # This broker reports no problem yet, but it is fenced or most brokers are silent. It then
        # refuses the other requests of `ottla doctor`. This status therefore has to explain the
        # problem.
        cause = (
            f"no controller confirms broker {services.node_id}, and most other brokers are silent, "
            "so it serves only what the remaining replicas confirm"
        )
        steps = isolation_steps(services.node_id)
        return IsolationStatus(services.node_id, refusal, cause, remedy_text(steps), steps=steps)
    if problem is None:
        return IsolationStatus(services.node_id, refusal, is_confirmed=verdict is None)
    return IsolationStatus(
        services.node_id, refusal, problem.cause, problem.remedy, steps=problem.steps
    )


def _refusal_reason(broker_id: int, verdict: Verdict | None, state: ClusterState) -> str:
    """Return why the call would not help, or "" if it would.

    The call helps whenever a silent broker prevents a read.
    """
    if verdict is not None and (other_id := verdict.fenced_by) is not None:
        return (
            f"broker {other_id} reports broker {broker_id} as fenced, so the cluster has "
            f"continued without it; read from broker {other_id}, and repair the network "
            f"between broker {broker_id} and the controllers"
        )
    if verdict is None or not (
        verdict.is_cut_off
        or verdict.is_outnumbered
        or verdict.is_behind_silent_broker
        or verdict.waits_for_silent_replica(state)
    ):
        return f"broker {broker_id} is not isolated, so it serves reads already"
    return ""


HANDLERS = (CallHandler(table.CONFIRMATION_SERVE_READS, allow_reads_while_isolated),)
