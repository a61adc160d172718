"""Planted faults in the rule that a replaced broker contradicts no successor (rule 56)."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any, Final

from broker.api.handlers.fetch import Fetch
from broker.api.network import gate
from broker.api.network.needs import RequiredConfirmation, need_of
from broker.confirmation.machine import ConfirmationMachine
from broker.confirmation.verdict import Verdict
from controller.active.confirmations import Confirmations
from ottla.protocol.api import ApiKey
from tests.simulation.ageing.planted import short_ageing
from tests.simulation.planted import Planted, lean
from tests.simulation.planted_patches import Patch
from tests.simulation.settings import Settings

_GATE: Final = "56: a broker confirms its role before it claims what a successor could contradict"


def _gate_off() -> list[Patch]:
    return [(gate, "must_wait", lambda *_: False)]


def _needs_nothing(exempt: ApiKey) -> list[Patch]:
    def need(api_key: ApiKey, *arguments: Any) -> RequiredConfirmation:
        return RequiredConfirmation.NOTHING if api_key is exempt else need_of(api_key, *arguments)

    return [(gate, "need_of", need)]


def _out_of_range_unconfirmed() -> list[Patch]:
    return [(Fetch, "_confirm_log_ends", lambda *_: None)]


def _confirms_without_majority() -> list[Patch]:
    real = Confirmations.confirm

    def confirm(self: Confirmations, broker_id: int, heartbeats: Any, offset: int, _: int) -> Any:
        contact_ms = heartbeats[-1].received_ms if heartbeats else 0
        return real(self, broker_id, heartbeats, offset, contact_ms)

    return [(Confirmations, "confirm", confirm)]


def _handover_does_not_wait() -> list[Patch]:
    return [(Confirmations, "waiting_handovers", lambda *_: {})]


def _silent_replica_confirms() -> list[Patch]:
    return [(Verdict, "covers", lambda *_, is_read: True)]


def _fenced_brokers_not_counted() -> list[Patch]:
    real = ConfirmationMachine.is_cut_off

    def is_cut_off(self: ConfirmationMachine, brokers: Any, *arguments: Any) -> bool:
        unfenced = {one: broker for one, broker in brokers.items() if not broker.fenced}
        return real(self, unfenced, *arguments)

    return [(ConfirmationMachine, "is_cut_off", is_cut_off), (Verdict, "is_outnumbered", False)]


def _light(**weights: Any) -> Callable[[int], Settings]:
    """Only these faults, with time to recover between them. The prober is most of the load."""
    leaning = lean(others=0, pause_s=2.5, **weights)
    return lambda seed: replace(
        leaning(seed), brokers=3, producers=("loose",), produce_pause_s=0.5, leader_cut_share=1.0
    )


def _with_group(_: int) -> Settings:
    ageing = short_ageing(12.0, "cut off", transactions=0, audit_pause_s=5.0)
    return replace(ageing, fault_pause_s=2.5, leader_cut_share=1.0)


def _slow_handovers(seed: int) -> Settings:
    leaning = _light(clean_restart=1, slow_link=3, slow_links="to controllers")
    return replace(leaning(seed), fault_pause_s=1.0)


_CUTS: Final = _light(cut_off=1)


def _planted(
    name: str,
    patches: Callable[[], list[Patch]],
    settings: Callable[[int], Settings] = _CUTS,
    *,
    rule: str = _GATE,
    known_seed: int = 0,
) -> Planted:
    return Planted(f"responses: {name}", rule, patches, 10, settings, known_seed)


RESPONSE_PLANTED = (
    _planted("gate off", _gate_off),
    _planted("acks=1 unconfirmed", partial(_needs_nothing, ApiKey.PRODUCE)),
    _planted("end offset unconfirmed", partial(_needs_nothing, ApiKey.LIST_OFFSETS)),
    _planted("absence unconfirmed", partial(_needs_nothing, ApiKey.METADATA)),
    _planted(
        "committed offset unconfirmed",
        partial(_needs_nothing, ApiKey.OFFSET_FETCH),
        _with_group,
        known_seed=17,
    ),
    _planted("out of range unconfirmed", _out_of_range_unconfirmed),
    _planted(
        "silent replica confirms",
        _silent_replica_confirms,
        rule="56: without a controller, every replica that could be elected has to confirm",
    ),
    _planted(
        "fenced brokers not counted",
        _fenced_brokers_not_counted,
        rule="56: a broker that hears nobody is cut off, even if the others are fenced",
        known_seed=2,
    ),
    _planted(
        "confirmed without a majority",
        _confirms_without_majority,
        rule="56: a controller confirms only after fresh contact with its majority",
    ),
    _planted(
        "handover does not wait",
        _handover_does_not_wait,
        _slow_handovers,
        rule="56: a handover waits until the old leader knows of it, or its confirmation expires",
        known_seed=21,
    ),
)
