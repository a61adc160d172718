"""Serves `ottla healing status`, by asking the active controller.

*Healing* is the automatic replacement of a dead broker's replicas.
"""

from __future__ import annotations

import json
from typing import Final

from broker.api.handlers.calls.serving import CallContext, CallHandler
from ottla.core.text.typed_json import from_json
from ottla.protocol.calls import table
from ottla.protocol.calls.call import NoArguments
from ottla.protocol.calls.healing import HealingStatus

DESCRIBE_MS_MAX: Final = 10_000


async def status(context: CallContext, arguments: NoArguments) -> HealingStatus:
    text = await context.services.controller.voters.describe_healing(DESCRIBE_MS_MAX)
    return from_json(HealingStatus, json.loads(text))


HANDLERS = (CallHandler(table.HEALING_STATUS, status),)
