from ottla.core.health.unseen import UncheckedPart, UncheckedReason
from ottla.tools.local.doctor import (
    AddressFacts,
    BrokerPlace,
    ClusterFacts,
    NodeFacts,
    PartitionFacts,
    ReportedProblem,
    diagnose,
)
from ottla.tools.local.reachability import DialFailure

ALL = frozenset({1, 2})


def address(broker: int, **changes: object) -> AddressFacts:
    values: dict[str, object] = {
        "address": f"127.0.0.1:{9091 + broker}",
        "broker_id": broker,
        "brokers_seen": ALL,
        "cluster_id": "x",
        "controller_id": 1,
    }
    return AddressFacts(**{**values, **changes})  # type: ignore[arg-type]


def node(broker: int, alive: bool = True, why: str = "") -> NodeFacts:
    return NodeFacts(broker, f"127.0.0.1:{9091 + broker}", alive, why)


def problems(facts: ClusterFacts) -> list[str]:
    return [str(finding) for finding in diagnose(facts).findings]


def test_all_is_well() -> None:
    partition = PartitionFacts("t", 0, 1, (1, 2), (2, 1), 2)
    facts = ClusterFacts([node(1), node(2)], [address(1), address(2)], [partition], "d", 1 << 40)
    assert diagnose(facts).healthy


def test_no_archive_is_a_hint_and_an_archive_on_some_brokers_is_a_finding() -> None:
    def counts(has_archive: dict[int, bool]) -> tuple[int, int]:
        found = diagnose(ClusterFacts(addresses=[address(1)], has_archive=has_archive))
        return len(found.findings), len(found.hints)

    assert counts({}) == counts({1: True, 2: True}) == (0, 0)
    assert counts({1: False, 2: False}) == (0, 1)
    assert counts({1: True, 2: False}) == (1, 0)


def test_a_disk_without_space_for_a_journal_is_only_a_hint() -> None:
    slow = ReportedProblem("node 1", "no_space_for_journal", "writes are slower", "enlarge it")
    found = diagnose(ClusterFacts(addresses=[address(1)], problems=[slow]))
    assert found.healthy
    assert [str(hint) for hint in found.hints] == ["node 1: writes are slower; enlarge it"]


def test_a_stopped_cluster_is_one_finding() -> None:
    facts = ClusterFacts([node(1, False), node(2, False)], [address(1, error="refused")])
    assert problems(facts) == ["the cluster is stopped; start it with 'ottla up --detach'"]


def test_a_dead_node_is_named_once_in_its_own_words() -> None:
    facts = ClusterFacts(
        [node(1), node(2, False, "node 2 stopped: disk full")],
        [address(1, brokers_seen={1}), address(2, error="connection refused")],
    )
    assert problems(facts) == [
        "node 2 stopped: disk full; start it again with 'ottla restart 2'; its data is kept"
    ]


def test_a_controller_that_does_not_respond_is_named_unless_it_is_known_as_stopped() -> None:
    facts = ClusterFacts([node(1), node(2, False)], [address(1)], silent_voters=[2, 12])
    assert [finding.problem for finding in diagnose(facts).findings] == [
        "node 2 does not run",
        "controller 12 does not respond to the active controller",
    ]


def test_a_running_node_that_the_active_controller_does_not_hear_is_not_to_be_removed() -> None:
    remedy = (
        "check the network and the firewalls between node 2 and node 1, which is the active "
        "controller; if that link works, read the log of node 2"
    )
    voter = f"node 2 runs, but its controller does not respond to the active one; {remedy}"
    fenced = {2: address(2).address}
    isolated = ReportedProblem("node 2", "broker_isolated", "it is cut off", "check the network")
    facts = ClusterFacts(
        addresses=[address(1)], problems=[isolated], silent_voters=[2], fenced_brokers=fenced
    )
    assert problems(facts) == ["node 2: it is cut off; check the network", voter]
    facts = ClusterFacts(addresses=[address(1), address(2)], silent_voters=[2])
    assert problems(facts) == [voter]
    facts = ClusterFacts(addresses=[address(1), address(2, broker_id=None)], fenced_brokers=fenced)
    assert problems(facts) == [f"broker 2 at 127.0.0.1:9093 runs, but is fenced; {remedy}"]


def test_a_node_that_is_cut_off_is_not_advised_to_recover_the_quorum() -> None:
    cut_off = ReportedProblem("node 2", "no_quorum", "no leader", "run 'ottla recover controller'")
    facts = ClusterFacts(addresses=[address(1, brokers_seen={1}), address(2)], problems=[cut_off])
    assert problems(facts) == [
        "node 2: no leader; controller 1 is active for other nodes: repair the network to it; "
        "if the controllers have moved, put their addresses into this node's "
        "controller.quorum.bootstrap.servers, and restart it"
    ]


def test_an_advertised_address_that_does_not_respond() -> None:
    facts = ClusterFacts(addresses=[address(1), address(2, error="timed out")])
    assert problems(facts) == [
        "broker 2 advertises 127.0.0.1:9093, which does not answer (timed out); start broker 2; "
        "if it runs, correct its advertised.listeners"
    ]


def test_an_advertised_address_of_the_other_side_is_explained() -> None:
    facts = ClusterFacts(
        asked=["192.168.7.1:9092"],
        addresses=[
            address(1),
            address(2, error="connection refused", failure=DialFailure.REFUSED),
        ],
    )
    (found,) = problems(facts)
    assert found.startswith(
        "broker 2 advertises 127.0.0.1:9093, which works only on the broker's own"
    )


def test_a_local_node_that_does_not_serve_is_no_matter_of_addresses() -> None:
    facts = ClusterFacts(
        [node(1), node(2)],
        [address(1), address(2, error="connection refused", failure=DialFailure.REFUSED)],
        asked=["elsewhere:9092"],
    )
    assert "the process runs but does not serve" in problems(facts)[0]


def test_an_address_of_the_user_is_explained() -> None:
    unknown = AddressFacts("broker-9:9092", None, error="…", failure=DialFailure.UNRESOLVED)
    assert problems(ClusterFacts(addresses=[unknown]))[0].startswith(
        "broker-9:9092 is a name that does not resolve here; correct it"
    )


def test_two_clusters() -> None:
    facts = ClusterFacts(addresses=[address(1), address(2, cluster_id="y")])
    assert "belong to 2 clusters (x, y)" in problems(facts)[0]


def test_no_controller_and_views_that_differ() -> None:
    facts = ClusterFacts(
        [node(1), node(2), node(3)],
        [
            address(1, controller_id=None),
            address(2, controller_id=None, brokers_seen=frozenset({2})),
        ],
    )
    found = problems(facts)
    assert "no broker knows an active controller" in found[0]
    assert "127.0.0.1:9093 does not see broker 1" in found[1]
    assert "node 3 runs but is not part of the cluster" in found[2]


def test_partitions_that_are_offline_under_minimum_or_behind() -> None:
    partitions = [
        *(PartitionFacts("lost", index, None, (2, 3), (3,)) for index in range(4)),
        PartitionFacts("short", 0, 1, (1, 2, 3), (1,), 2),
        PartitionFacts("slow", 0, 1, (1, 2, 3), (1, 2), 2),
        PartitionFacts("alone", 0, 1, (1,), (1,), 2),
    ]
    found = problems(ClusterFacts(addresses=[address(1), address(2)], partitions=partitions))
    assert found == [
        "4 partitions (lost-0, lost-1, lost-2, …) without a leader; start broker 3, which has "
        "the data; if its disk is lost for good and you accept the loss of records, run "
        "'ottla leader elect --unclean --topic lost'",
        "1 partition (short-0) with fewer in-sync replicas than min.insync.replicas, so "
        "writes with acks=all are refused; start broker 3",
        "1 partition (slow-0) with a replica that is not in sync; start broker 3",
    ]


def test_a_replica_that_a_move_is_adding_is_no_fault_and_hides_none() -> None:
    def found(replicas: tuple[int, ...], isr: tuple[int, ...]) -> list[str]:
        partition = PartitionFacts("t", 0, 1, replicas, isr, 2, adding_replicas=(3,))
        return problems(ClusterFacts(addresses=[address(1)], partitions=[partition]))

    assert found((1, 3), (1,)) == found((1, 2, 3), (1, 2)) == []
    assert (
        "are refused; wait; if it does not catch up by itself, check broker 2"
        in found((1, 2, 3), (1,))[0]
    )
    assert "not in sync" in found((1, 2, 3), (1, 3))[0]


def test_without_a_controller_the_metadata_does_not_prove_that_a_broker_runs() -> None:
    survivor = address(1, brokers_seen=frozenset({1, 2, 3}), controller_id=None)
    dead = [address(one, error="refused", controller_id=None) for one in (2, 3)]
    partitions = [
        PartitionFacts("hidden", 0, None, (2,), (2,)),
        PartitionFacts("stale", 0, 3, (3,), (3,)),
        PartitionFacts("led", 0, 1, (1, 2), (1, 2)),
        PartitionFacts("own", 0, 1, (1,), (1,)),
    ]
    guess = ReportedProblem("node 1", "broker_unreachable", "no replication", "check the firewall")
    found = problems(
        ClusterFacts(addresses=[survivor, *dead], partitions=partitions, problems=[guess])
    )
    assert "firewall" not in "".join(found)
    assert found[-2:] == [
        "2 partitions (hidden-0, stale-0) without a leader; start brokers 2 and 3, which have the "
        "data",
        "1 partition (led-0) with an in-sync replica that does not respond and that no controller "
        "can remove, so writes with acks=all time out; start broker 2",
    ]


def test_a_fenced_broker_is_one_finding_even_without_replicas() -> None:
    alive, fenced = address(1, brokers_seen=frozenset({1})), {2: "127.0.0.1:9093"}
    for addresses in ([alive], [alive, address(2, error="refused", brokers_seen=frozenset())]):
        (found,) = problems(ClusterFacts(addresses=addresses, fenced_brokers=fenced))
        assert "is fenced; start broker 2" in found


def test_nobody_is_advised_to_start_an_isolated_broker() -> None:
    facts = ClusterFacts(
        addresses=[address(1, brokers_seen=frozenset({1}))],
        partitions=[
            PartitionFacts("a", 0, None, (2,), ()),
            PartitionFacts("b", 0, 1, (1, 2), (1,)),
        ],
        problems=[ReportedProblem("node 2", "broker_isolated", "cut off", "repair the network")],
        fenced_brokers={2: "127.0.0.1:9093"},
    )
    remedies = [finding.remedy for finding in diagnose(facts).findings]
    assert remedies == ["repair the network", *["mend the problems above"] * 2]


def test_what_was_not_seen_is_a_finding_for_each_reason() -> None:
    unseen = [
        UncheckedPart(subject, reason)
        for reason in UncheckedReason
        for subject in ("this", "that", "this")
    ]
    found = problems(ClusterFacts(addresses=[address(1)], unseen=unseen))
    assert [one.partition(";")[0] for one in found] == [
        f"this, that could not be checked, because {reason.value}" for reason in UncheckedReason
    ]


def test_a_disk_that_is_nearly_full() -> None:
    found = problems(ClusterFacts(data_folder="/data", free_bytes=5 << 20))
    assert found[0].startswith("only 5 MiB are free on the disk of /data; free space")


def test_a_client_that_is_refused_learns_what_to_name() -> None:
    refused = address(1, error="the broker expects a user", failure=DialFailure.REFUSED_CLIENT)
    assert problems(ClusterFacts(addresses=[refused])) == [
        "the broker expects a user; name your user with --user, or the cluster with --cluster"
    ]


def test_a_problem_that_nodes_report_replaces_the_guess_at_its_cause() -> None:
    problems = [
        ReportedProblem(node, "directory_missing", "a disk is missing", "mount it")
        for node in ("node 1", "node 2")
    ]
    address = AddressFacts("a:1", 1, brokers_seen=frozenset({1, 2}), controller_id=1)
    leaderless = PartitionFacts("t", 0, None, (1, 2), ())
    facts = ClusterFacts(addresses=[address], partitions=[leaderless], problems=problems)
    assert [str(one) for one in diagnose(facts).findings] == [
        "node 1, node 2: a disk is missing; mount it"
    ]


def test_a_failed_disk_explains_a_partition_without_a_leader() -> None:
    problems = [ReportedProblem("node 1", "log_directory_offline", "a disk failed", "repair it")]
    address = AddressFacts("a:1", 1, brokers_seen=frozenset({1}), controller_id=1)
    leaderless = PartitionFacts("t", 0, None, (1,), ())
    facts = ClusterFacts(addresses=[address], partitions=[leaderless], problems=problems)
    assert str(diagnose(facts).findings[1]).endswith("the data run; mend the problems above")


def on_machines(hosts: str, racks: str, *replicas: int) -> list[str]:
    """Broker n is on the n-th host and in the n-th rack. The rack - means none."""
    places = {
        broker: BrokerPlace(host, None if rack == "-" else rack)
        for broker, (host, rack) in enumerate(zip(hosts.split(), racks, strict=True), 1)
    }
    partitions = [PartitionFacts("t", 0, 1, replicas, replicas)]
    return problems(ClusterFacts(addresses=[address(1)], partitions=partitions, places=places))


def test_replicas_on_one_machine_are_found_with_what_mends_it() -> None:
    (found,) = on_machines("a a b c", "xxyz", 1, 2, 3)
    assert "(t-0) with several replicas on one machine; run 'ottla reassign plan" in found
    for racks in ("----", "wxyz", "xxxx", "xxyy"):
        assert "a broker.rack of their own" in on_machines("a a b c", racks, 1, 2, 3)[0]
    assert "3 replicas need 3 machines" in on_machines("a a b", "xxy", 1, 2, 3)[0]
    assert on_machines("a a b c", "xxyz", 1, 3, 4) == []


def test_a_cluster_on_one_machine_gets_no_warning_about_machines() -> None:
    assert on_machines("localhost 127.0.0.1 127.0.0.1 ::1", "----", 1, 2, 3) == []
    assert on_machines("laptop laptop laptop", "xyz", 1, 2, 3) == []


def test_one_dead_machine_does_not_suggest_a_new_cluster():
    alive = AddressFacts("a:9092", 1, brokers_seen=frozenset({1}), controller_id=1)
    facts = ClusterFacts(addresses=[alive, AddressFacts("b:9092", None, "no route to host")])
    (finding,) = diagnose(facts).findings
    assert "other brokers respond" in str(finding)


def test_a_partition_on_fewer_racks_than_possible_is_a_finding() -> None:
    def is_unsafe(racks, replicas, **more):
        places = {i: BrokerPlace(f"host-{i}", rack.strip()) for i, rack in enumerate(racks, 1)}
        partitions = [PartitionFacts("t", 0, 1, replicas, replicas)]
        facts = ClusterFacts(addresses=[address(1)], partitions=partitions, places=places, **more)
        return any("(t-0) on fewer racks" in one for one in problems(facts))

    assert is_unsafe("aabc", (1, 2, 3))
    assert not is_unsafe("aabc", (1, 3))
    assert not is_unsafe("aabb", (1, 2, 3))
    assert not is_unsafe("  bc", (1, 2, 3))
    assert not is_unsafe("aab", (1, 2, 9))
    assert not is_unsafe("aabc", (1, 2, 3), settings={4: {"ottla.broker.drained": "true"}})
    assert not is_unsafe("aabc", (1, 2, 3), targets={("t", 0): (1, 3)})
    assert is_unsafe("aabc", (1, 2, 3, 4), targets={("t", 0): (1, 2, 3)})


def test_a_throttle_that_no_reassignment_uses_is_a_hint() -> None:
    def owners(entries, targets, **more):
        settings = {"t": {"leader.replication.throttled.replicas": entries}}
        facts = ClusterFacts(
            topic_settings=settings, targets=targets, throttled_brokers=[2], **more
        )
        return [hint.problem.partition(" has ")[0] for hint in diagnose(facts).hints]

    moving = {("t", 0): (1, 2)}
    assert owners("*", {}) == owners("1:2", moving) == ["broker 2", "topic t"]
    assert owners("", moving) == ["broker 2"]
    assert owners("0:1,1:2", moving) == owners("*", moving) == owners("0:1", None) == []
    assert owners("0:1", {}, unread=["some topics"]) == ["topic t"]


def test_topics_without_a_backup_are_a_hint_if_the_cluster_has_an_archive() -> None:
    values = {"orders": "true", "scratch": "false", "_schemas": "false"}
    settings = {topic: {"ottla.backup.enable": value} for topic, value in values.items()}
    diagnosis = diagnose(ClusterFacts(has_archive={1: True}, topic_settings=settings))
    (hint,) = diagnosis.hints
    assert diagnosis.healthy
    assert "a restore would lack 1 topic (scratch), since ottla.backup.enable" in hint.problem
    (hint,) = diagnose(ClusterFacts(has_archive={1: False}, topic_settings=settings)).hints
    assert hint.problem == "the cluster has no backup"
