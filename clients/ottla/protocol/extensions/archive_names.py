"""The reserved names with which Ottla's own calls travel in Kafka's requests.

This *old form* of a call is used with releases up to 0.5.0, and with proxies that reject the
request OttlaCall. The module has the names for all families of calls, not only for the archive.

A call (`ottla.protocol.calls`) is an IncrementalAlterConfigs request with one resource:

    resource        the broker ``/FAMILY/ACTION``. No broker can have this name
    setting         ``ottla.FAMILY.arguments``, a JSON object that may be divided over several
    validate_only   true if the call only reads, or only shows a change

Long arguments are split over several settings of that name. The result is JSON too, split over the
`error_message` fields of the response's entries.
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
"""The name of a read-only topic setting.

For a mirrored topic that is not promoted, DescribeConfigs returns its state and its link's name, as
`STATE LINK`.
"""
RETENTION_SUSPENDED: Final = "ottla.retention.suspended"
"""The name of a topic setting that is `true` while retention is suspended in a restored topic,
until an operator releases the topic.
"""


def arguments_setting(family: str) -> str:
    return f"ottla.{family}.arguments"
