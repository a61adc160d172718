"""Serves `ottla healing status`, by asking the active controller.

*Healing* is the automatic replacement of a dead broker's replicas. It needs a minimum
`metadata.version` (`Level.HEALING`).
"""

from __future__ import annotations

import json
from typing import Final

from broker.api.handlers.calls.serving import CallContext, CallHandler
from controller.metadata.rules import level_too_low_message
from ottla.core.levels import Level
from ottla.core.text.typed_json import from_json
from ottla.protocol.calls import table
from ottla.protocol.calls.call import NoArguments
from ottla.protocol.calls.healing import HealingStatus

DESCRIBE_MS_MAX: Final = 10_000


async def status(context: CallContext, arguments: NoArguments) -> HealingStatus:
    services = context.services
    if (
        fault := level_too_low_message(services.metadata.state, Level.HEALING, "healing needs")
    ) is not None:
        return HealingStatus(waiting=(fault,))
    text = await services.controller.voters.describe_healing(DESCRIBE_MS_MAX)
    return from_json(HealingStatus, json.loads(text))


HANDLERS = (CallHandler(table.HEALING_STATUS, status),)
