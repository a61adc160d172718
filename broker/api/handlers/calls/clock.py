"""Serves `ottla clock confirm`, by which an operator accepts a jump of the cluster's time."""

from __future__ import annotations

from typing import Final

from broker.api.handlers.calls.serving import CallContext, CallHandler
from ottla.core.clock import cluster_clock_of
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.calls import table
from ottla.protocol.calls.call import NoArguments
from ottla.protocol.calls.clock import ClockStatus

CONFIRM_MS_MAX: Final = 10_000


async def confirm_clock_jump(context: CallContext, arguments: NoArguments) -> ClockStatus:
    """Ask the controller to accept the jump, if there is one. Return the status from before."""
    services = context.services
    clock = cluster_clock_of(services.clock)
    if clock is None or (time := clock.time()) is None:
        raise ProtocolError(ErrorCode.INVALID_REQUEST, "this broker has no cluster time to confirm")
    if time.jump_ms and not context.validate_only:
        await services.controller.voters.confirm_clock(time.jump_ms, CONFIRM_MS_MAX)
    return ClockStatus(*time)


HANDLERS = (CallHandler(table.CLOCK_CONFIRM, confirm_clock_jump),)
