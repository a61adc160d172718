"""kill -9 of a leader that is not the controller, and of the active controller, under load."""

from __future__ import annotations

import time

from tests.benchmark.compare.session import QUIET, Session
from tests.support.cluster.ledger import SteadyProducer

_SECONDS_MAX = 90.0


def run(session: Session) -> None:
    system, topic = session.system, session.new_topic()
    for role in ("a leader", "the active controller"):
        with SteadyProducer(session.bootstrap, topic, settings=QUIET) as producer:
            producer.wait_acknowledged_after(time.monotonic() + 0.5, 30)
            victim = controller = system.controller()
            if role == "a leader":
                victim = next(node for node in system.leaders(topic) if node != controller)
            system.kill(victim)
            seconds = producer.wait_every_key_after(time.monotonic(), _SECONDS_MAX)
        session.note(f"writes resume after `kill -9` of {role}", seconds, "s")
        system.spawn(victim)
        system.wait_in_sync(topic)
