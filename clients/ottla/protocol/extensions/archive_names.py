"""The old form of Ottla's own calls, for releases up to 0.5.0 and for some proxies.

A call (`ottla.protocol.calls`) is an IncrementalAlterConfigs request with one resource:

    resource        the broker ``/FAMILY/ACTION``. No broker can have this name
    setting         ``ottla.FAMILY.arguments``, a JSON object that may be divided over several
    validate_only   true if the call only reads, or only shows a change

The result is JSON, divided over the messages of the response's entries.
"""

from __future__ import annotations

from typing import Final

TEXT_CHARACTERS_MAX: Final = 32_767
"""The limit of a string in Kafka's protocol. Arguments and results have only ASCII characters."""
ARCHIVE: Final = "/archive/"
ARGUMENTS: Final = "ottla.archive.arguments"
SCRUB: Final = "/scrub/"
"""The prefix of the calls to a broker's scrubber (`ottla.protocol.calls.scrub`)."""
SCRUB_ARGUMENTS: Final = "ottla.scrub.arguments"
CLOCK: Final = "/clock/"
"""The prefix of the clock's only call, `confirm`, which has no arguments and returns a
`ClusterTime`.
"""
CLOCK_ARGUMENTS: Final = "ottla.clock.arguments"
CONFIRMATION: Final = "/confirmation/"
"""The prefix of the call `serve-reads`, which has no arguments and returns an `IsolationStatus`.
The call needs no controller.
"""
CONFIRMATION_ARGUMENTS: Final = "ottla.confirmation.arguments"
HEALING: Final = "/healing/"
"""The prefix of healing's only call, `status`, which has no arguments and returns a
`HealingStatus`.
"""
HEALING_ARGUMENTS: Final = "ottla.healing.arguments"
MOVES: Final = "/moves/"
MOVES_ARGUMENTS: Final = "ottla.moves.arguments"
MIRROR: Final = "/mirror/"
"""The prefix of the calls in `ottla.protocol.calls.mirror`. Their arguments can contain the
source's password.
"""
MIRROR_ARGUMENTS: Final = "ottla.mirror.arguments"
MIRROR_SETTING: Final = "ottla.mirror"
"""A mirrored topic that is not promoted reports `STATE LINK` to a DescribeConfigs for this name."""
RETENTION_SUSPENDED: Final = "ottla.retention.suspended"
"""A restored topic reports this among its settings, as `true`, until it is released."""


def arguments_setting(family: str) -> str:
    return f"ottla.{family}.arguments"
