"""The doctor's own findings and hints: lost nodes, placement, throttles and the checklist."""

import os
import socket

import confluent_kafka

from ottla.client import TransactionalProducer
from ottla.core.health.steps import Action
from ottla.tools.local.findings import FindingKind
from tests.advice.case import case
from tests.support.waiting import SECONDS_MAX

UNCLEAN = "unclean.leader.election.enable"


@case(FindingKind.BROKER_DOWN, brokers=4, vary=["healing", "unclean"])
def a_broker_is_lost_and_another_can_take_its_replicas(site):
    site.lose(4)


@case(FindingKind.BROKER_DOWN, vary=["healing", "combined"])
def a_broker_is_lost_and_all_others_have_its_partitions(site):
    site.lose(3)


@case(FindingKind.VOTER_SILENT, brokers=1, controllers=3, combined=False, vary=["auto_join"])
def a_controller_without_a_broker_is_lost(site):
    site.lose(103)
    site.doctor_options += ["--http", site.http_address(103)]


@case(FindingKind.VOTER_SILENT, controllers=3, auto_join=True)
def a_combined_node_is_lost_with_auto_join(site):
    site.impossible("quorum remove-voter")
    site.lose(3)


@case(FindingKind.VOTER_SILENT, FindingKind.BROKER_DOWN, controllers=3)
def a_combined_node_is_lost_without_auto_join(site):
    site.lose(3)


def leave_broker_3_alone_in_sync(site):
    site.create_topic("single", [3, 2], [1, 2], settings={"min.insync.replicas": "1"})
    site.stop(2)
    site.wait_isr("single", 0, [3])
    site.write("single", 0)


@case(FindingKind.NO_LEADER, brokers=4, vary=["unclean"])
def the_last_in_sync_replica_is_lost(site):
    leave_broker_3_alone_in_sync(site)
    site.lose(3)
    site.impossible(Action.REPLACE_NODE)
    site.accept_loss("single", 0)


@case(FindingKind.NO_LEADER, unclean=True)
def a_stale_replica_could_win_an_unclean_election(site):
    leave_broker_3_alone_in_sync(site)
    site.stop(3)


@case(FindingKind.LEFTOVER_THROTTLE, brokers=1)
def throttles_are_left_behind(site):
    site.ottla("config", "set", "follower.replication.throttled.replicas=0:1", "--topic", "orders")
    site.ottla("config", "set", "follower.replication.throttled.rate=1000", "--broker", 1)
    site.ottla("config", "set", "leader.replication.throttled.rate=1000", "--all-brokers")


@case(FindingKind.LETTERS_EXPIRE, brokers=1)
def a_dead_letter_topic_has_a_retention(site):
    site.ottla("topic", "create", "orders.dlt", "--config", "retention.ms=604800000")


@case(FindingKind.TRANSACTION_HANGS, brokers=1, replication_factor=1)
def a_power_cut_makes_the_coordinator_forget_a_transaction(site):
    site.create_topic("invoices", [1])
    with TransactionalProducer(site.bootstrap, transactional_id="billing") as producer:
        producer.init_transactions()
    site.stop(1)
    synced = {
        segment: segment.stat().st_size
        for segment in site.log_directory(1).glob("__transaction_state-*/*.log")
    }
    site.start(1)
    site.wait_serving(1)
    producer = confluent_kafka.Producer(
        {"bootstrap.servers": site.bootstrap, "transactional.id": "billing", "log_level": 0}
    )
    producer.init_transactions(SECONDS_MAX)
    producer.begin_transaction()
    producer.produce("invoices", b"never committed")
    assert producer.flush(SECONDS_MAX) == 0
    site.kill(1)
    for segment, size in synced.items():
        os.truncate(segment, size)
    (site.log_directory(1) / "stop.mark").unlink()
    site.start(1)
    site.wait_serving(1)
    site.write("invoices", 0)


def restart_in_racks(site, racks):
    for broker_id, rack in enumerate(racks, 1):
        site.stop(broker_id)
        site.settings[broker_id]["broker.rack"] = rack
        site.start(broker_id)
        site.wait_serving(broker_id)


@case(FindingKind.SHARED_RACK, replication_factor=2)
def two_replicas_are_in_one_rack(site):
    restart_in_racks(site, "aab")


@case(FindingKind.SHARED_MACHINE, replication_factor=2, settings={"allow.plaintext": True})
def two_replicas_are_on_one_machine(site):
    """The doctor counts this machine's own name as another machine than its loopback address."""
    name, port = socket.gethostname(), site.ports[3].client_port
    listeners = [f"PLAINTEXT://{socket.gethostbyname(name)}:{port}"]
    site.settings[3] |= {
        "listeners": listeners,
        "advertised.listeners": [f"PLAINTEXT://{name}:{port}"],
    }
    site.broker_ids.remove(3)  # Its loopback address must not be among the bootstrap addresses.
    restart_in_racks(site, "aab")


@case(FindingKind.FEW_REPLICAS, FindingKind.UNSAFE_MIN_ISR)
def topics_have_too_few_replicas_or_a_wrong_minimum(site):
    site.create_topic("single", [1], settings={"min.insync.replicas": "1"})
    site.create_topic("strict", [1, 2, 3], settings={"min.insync.replicas": "3"})


@case(FindingKind.UNSAFE_SETTING, FindingKind.UNCLEAN_TOPICS)
def unclean_elections_were_enabled_at_run_time(site):
    site.ottla("config", "set", f"{UNCLEAN}=true", "--all-brokers")
    site.ottla("config", "set", f"{UNCLEAN}=true", "--topic", "orders")
