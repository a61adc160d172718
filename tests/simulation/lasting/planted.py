"""Planted faults that stop a cluster which could safely serve, or that lose records to serve."""

from __future__ import annotations

from collections.abc import Callable

from broker.api.discovery.departures import PRESUMED_DEAD_MS_MAX, DepartedBrokerTracker
from broker.api.handlers import metadata
from broker.confirmation.verdict import Verdict
from broker.replication.state import isr_change
from broker.replication.state.partition_machine import PartitionMachine
from controller.active.succession import SuccessorChooser
from tests.simulation.lasting.stories import STORIES
from tests.simulation.planted import Planted
from tests.simulation.planted_patches import Patch

_refer_to_others = metadata.refer_client_to_other_brokers
_is_contradicted = Verdict._is_contradicted


def _planted(name: str, rule: str, story: str, patch: Callable[[], Patch]) -> Planted:
    return Planted(f"lasting: {name}", rule, lambda: [patch()], settings=lambda _: STORIES[story])


def _list_only_others(response, state, verdict, *, serves_partition):
    return _refer_to_others(response, state, verdict, serves_partition=False)


def _distrust_newer_metadata(verdict, partition):
    return not verdict.is_metadata_current or _is_contradicted(verdict, partition)


def _renew_verdict(departures, broker_id, broker_epoch, now_ms):
    departures._dead[broker_id] = (broker_epoch, now_ms + PRESUMED_DEAD_MS_MAX)


LASTING_PLANTED = (
    _planted(
        "a deaf controller stays",
        "61: an active controller that most brokers cannot reach hands over",
        "deaf controller",
        lambda: (SuccessorChooser, "choose", lambda *_, **__: None),
    ),
    _planted(
        "one witness is not enough",
        "committed records stay readable while another in-sync replica confirms the leader",
        "two survivors",
        lambda: (Verdict, "_is_confirmed_by_replica", lambda *_: False),
    ),
    _planted(
        "Metadata omits a broker that serves",
        "Metadata lists the responding broker if it serves any partition",
        "one replica",
        lambda: (metadata, "refer_client_to_other_brokers", _list_only_others),
    ),
    _planted(
        "any missed change stops a broker",
        "a change of the metadata stops only the partitions that it concerns",
        "missed change",
        lambda: (Verdict, "_is_contradicted", _distrust_newer_metadata),
    ),
    _planted(
        "a refusal counts for ever",
        "a broker's own verdict on a peer expires",
        "refused peer",
        lambda: (DepartedBrokerTracker, "note_dead", _renew_verdict),
    ),
    _planted(
        "a client stays with stale brokers",
        "a broker in doubt closes the connection of a client that keeps asking for metadata",
        "stale pair",
        lambda: (metadata, "disconnect_stuck_client", lambda *_: None),
    ),
    _planted(
        "a leader keeps a partition from its last follower",
        "a leader resigns if it can follow the only live follower, which cannot reach it",
        "last follower",
        lambda: (isr_change, "_choose_elr_successor", lambda *_: ()),
    ),
    _planted(
        "a leader resigns with acknowledged records",
        "65: a leader resigns to an eligible leader replica only if that discards no acks=1 record",
        "last follower and acks=1",
        lambda: (PartitionMachine, "_note_acknowledged", lambda *_: None),
    ),
)
