"""An operator who states and cancels goals while a broker is down and bits have flipped."""

from __future__ import annotations

import time

from ottla.client.inspection.demotion import set_flag
from ottla.core.configs.broker_configs import DRAINED, HEALING_PAUSED
from ottla.core.errors import OttlaError
from ottla.protocol.calls.moves import Goal
from tests.chaos.clients import CLIENT_LOG
from tests.chaos.year.model import LOCAL, PROFILES, TIERED
from tests.chaos.year.operations import Year
from tests.chaos.year.reading import retry

ACTIONS = 4
"""While the node is down, and again after its start."""


def move_carelessly(year: Year, node: int) -> None:
    """Afterwards every goal must end or state its obstacle. The replicas then return to their
    places, since the other events rely on three copies."""
    cluster, admin, before = year.cluster, year.cluster.admin, year.replicas()
    with year.visitors.open_transactions():
        cluster.kill(node)
    retry(lambda: admin.set_goals([Goal("drain", node)]))
    for number in range(2 * ACTIONS):
        if number == ACTIONS:
            cluster.start_all()
        time.sleep(year.rng.uniform(0, 2))
        try:
            _act(year)
        except OttlaError as error:
            CLIENT_LOG.info("the operator is refused: %s", error)
    year.wait("an end or an obstacle of each goal", lambda: _undecided_goals(year))

    retry(admin.withdraw_goals)
    retry(lambda: set_flag(admin, None, HEALING_PAUSED, is_set=False))
    for one in cluster.node_ids:
        retry(lambda one=one: set_flag(admin, one, DRAINED, is_set=False))
    year.assign(before)
    year.wait_in_sync()
    year.scrub()


def _act(year: Year) -> None:
    admin, rng, nodes = year.cluster.admin, year.rng, year.cluster.node_ids
    kind = rng.choice(("drain", "remove", "fill", "factor", "rebalance", "plan", "cancel", "pause"))
    rate = rng.choice((None, 1_000_000))
    CLIENT_LOG.info("the operator's action: %s", kind)
    match kind:
        case "drain" | "remove" | "fill":
            admin.set_goals([Goal(kind, rng.choice(nodes))], rate=rate)
        case "factor":
            topic, factor = rng.choice((LOCAL, PROFILES[0], TIERED)), rng.choice((2, 4))
            admin.set_goals([Goal(kind, topic=topic, replication_factor=factor)], rate=rate)
        case "rebalance":
            admin.set_goals([Goal(kind)], rate=rate)
        case "plan":
            places = rng.sample(sorted(year.replicas()), 5)
            admin.reassign({place: rng.sample(nodes, 3) for place in places}, rate=rate)
        case "cancel":
            moving = admin.list_reassignments()
            admin.alter_reassignments({(one.topic, one.index): None for one in moving})
        case "pause":
            set_flag(admin, None, HEALING_PAUSED, is_set=True)


def _undecided_goals(year: Year) -> list[object]:
    undecided = []
    for one in retry(year.cluster.admin.move_status).goals:
        left = one.progress
        awaits_stop = one.goal.kind == "remove" and left and not left.partitions_left
        if one.state == "active" and not (awaits_stop or (left and left.obstacles)):
            undecided.append(one)
    return undecided
