"""Remedy steps that several of the archive's problem reports share. `ottla doctor` prints them."""

from __future__ import annotations

from typing import Final

from ottla.core.health.remedies import inspection_step
from ottla.core.health.steps import command_step

ABANDON_OBJECTS_STEPS: Final = (
    inspection_step("{} lists what that costs", "backup", "repair").only_if(
        "if they are lost for good"
    ),
    command_step("give them up with {}", "backup", "repair", "--execute", loses_records=True),
)
