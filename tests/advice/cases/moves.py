"""Goals, moves and healing that are blocked."""

from ottla.core.health.steps import Action
from tests.advice.case import case
from tests.advice.site import TOPIC


@case("healing_blocked", brokers=4, healing=True, vary=["combined"])
def healing_is_paused_while_a_broker_is_gone(site):
    site.ottla("healing", "pause")
    site.impossible("broker remove", until="healing resume")
    site.impossible(Action.REPLACE_NODE)
    site.lose(4)


@case("move_blocked", replication_factor=1, vary=["healing"])
def a_drain_waits_for_the_only_replica(site):
    site.kill(3)
    site.wait_isr(TOPIC, 2, [])
    site.ottla("broker", "drain", 3, "--detach")


@case("move_blocked", replication_factor=1, vary=["healing"])
def a_drain_waits_for_the_only_replica_which_is_gone(site):
    site.lose(3)
    site.wait_isr(TOPIC, 2, [])
    site.ottla("broker", "drain", 3, "--detach")
    site.accept_loss(TOPIC, 2)


@case("move_blocked", brokers=4, vary=["healing"])
def a_users_reassignment_waits_for_a_broker_that_is_gone(site):
    site.impossible(Action.REPLACE_NODE)
    site.lose(4)
    with site.admin() as admin:
        admin.alter_reassignments({(TOPIC, 0): [1, 2, 4]})
