"""Dead brokers, partitions without a leader, replicas that are not in sync, and throttles."""

import signal

from ottla.core.health.steps import Action
from ottla.core.reassignment.throttles import LISTS, RATES
from tests.advice.case import case
from tests.advice.site import TOPIC


def leave_one_replica_in_sync(site):
    """Broker 2 alone has the latest records of `ledger`, and broker 3 is down."""
    site.create_topic("ledger", [2, 3], settings={"min.insync.replicas": "1"})
    site.kill(3)
    site.wait_isr("ledger", 0, [2])
    site.write("ledger", 0)


@case("broker_down", vary=["combined", "unclean", "healing", "replication_factor"])
def a_broker_has_crashed(site):
    site.kill(3)


@case("broker_down", "replica_lags", brokers=4, vary=["combined"])
def a_broker_is_gone_and_the_others_can_take_its_replicas(site):
    site.impossible(Action.REPLACE_NODE)
    site.lose(3)


@case("broker_down", "replica_lags", vary=["combined", "healing"])
def a_broker_is_gone_and_no_other_can_take_its_replicas(site):
    site.lose(3)


@case("broker_down", "no_leader", replication_factor=1, vary=["unclean", "healing"])
def the_broker_with_the_only_replica_is_gone(site):
    site.lose(3)
    site.accept_loss(TOPIC, 2)


@case("move_blocked", replication_factor=1, unclean=True, vary=["healing"])
def a_removed_broker_had_the_only_replica_of_a_topic_with_unclean_elections(site):
    site.impossible(Action.REPLACE_NODE)
    site.lose(3)
    site.wait_for_finding("no_leader")
    site.ottla("broker", "remove", 3, "--detach")
    site.accept_loss(TOPIC, 2)


@case("under_min_isr", vary=["combined", "unclean"])
def two_brokers_have_stopped(site):
    site.stop(2)
    site.stop(3)


@case("no_leader", vary=["combined", "healing"])
def the_last_in_sync_replica_has_crashed(site):
    leave_one_replica_in_sync(site)
    site.kill(2)
    site.start(3)
    site.wait_serving(3)


@case("no_leader", "broker_down", vary=["combined", "healing"])
def the_last_in_sync_replica_is_gone(site):
    leave_one_replica_in_sync(site)
    site.lose(2)
    site.start(3)
    site.wait_serving(3)
    site.accept_loss("ledger")


@case("no_controller", combined=False)
def the_only_controller_and_a_broker_have_crashed(site):
    site.kill(101)
    site.kill(2)


@case("broker_down", "voter_silent", controllers=3, vary=["auto_join"])
def a_node_with_both_roles_has_crashed(site):
    site.kill(2)
    site.wait_for_finding("voter_silent")


@case("broker_down", brokers=4, settings={"broker.session.timeout.ms": 6_000})
def a_broker_runs_but_is_silent(site):
    """The broker must be repaired, and not removed."""
    site.signal(3, signal.SIGSTOP)
    site.impossible(Action.START_NODE)
    site.on(Action.REPAIR_NETWORK, lambda _: site.signal(3, signal.SIGCONT))


@case("leftover_throttle", "replica_lags", settings={"replica.lag.time.max.ms": 5_000})
def a_forgotten_throttle_keeps_a_follower_out_of_sync(site):
    site.kill(3)
    site.wait_isr(TOPIC, 0, [1, 2])
    site.write(TOPIC, 0, count=100, value_bytes=100_000)
    site.ottla("config", "set", *(f"{name}=1000" for name in RATES), "--all-brokers")
    site.ottla("config", "set", f"{RATES[0]}=1000", "--broker", 1)
    site.ottla("config", "set", *(f"{name}=*" for name in LISTS), "--topic", TOPIC)
    site.start(3)
    site.wait_serving(3)


@case("background_work_fails", combined=False)
def a_broker_stops_while_audit_entries_wait(site):
    def doctor_says(words):
        return any(words in str(advice) for advice in site.read_advice(()))

    site.wait_until(lambda: ("__ottla_audit", 0) in site.partitions(), "the audit log's topic")
    site.kill(2)
    site.kill(3)
    site.wait_isr(TOPIC, 0, [1])
    site.ottla("config", "set", "segment.jitter.ms=1", "--topic", TOPIC)
    site.wait_until(lambda: doctor_says("audit log cannot be written"), "waiting entries")
    site.stop(1)
    for node_id in (1, 2, 3):
        site.start(node_id)
    site.wait_serving(1, 2, 3)
    site.wait_until(lambda: doctor_says("has lost entries"), "the report of the loss")
