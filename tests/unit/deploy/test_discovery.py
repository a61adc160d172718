"""What a broker of ZooKeeper decides. tests/compose/test_zookeeper.py has a real ZooKeeper."""

from pathlib import Path

import pytest
from ottla_server.container import discovery, member
from ottla_server.container import zookeeper as client
from ottla_server.container.member import CannotJoin, Member, Voter, new_member
from ottla_server.container.zookeeper import Unavailable, ZooKeeper

from broker.server.settings.kafka.conversion import convert
from ottla.core.errors import ConfigError
from tests.unit.deploy.memory_zookeeper import MemoryZooKeeper

CLUSTER, DEFAULT_CLUSTER = "A" * 21 + "Q", "B" * 21 + "Q"
A, B, C = (Voter(host, 9592, 9692) for host in "abc")
RUNNING = Member(CLUSTER, 1001, {1001: A, 1002: B})


class FakeZooKeeper:
    servers = ()

    def __init__(self):
        self.members, self.joins = [RUNNING], 0

    def join(self, choose, node_id):
        self.joins += 1
        if self.members is None:
            raise Unavailable("it does not respond")
        return choose(self.members)

    def stay_registered(self, _, learn):
        self.learn = learn


@pytest.fixture(autouse=True)
def zookeeper(monkeypatch, tmp_path):
    fake = FakeZooKeeper()
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(discovery, "ZooKeeper", lambda _: fake)
    monkeypatch.setattr(discovery, "own_host", lambda *_: "c")
    monkeypatch.setattr(member, "accepts_connections", lambda address: address.host == "a")
    return fake


def started(given=(), *, joins=True):
    folders = {"log.dirs": f"{Path.cwd()}/log", "metadata.log.dir": f"{Path.cwd()}/metadata"}
    defaults = {"cluster.id": DEFAULT_CLUSTER, "node.id": "1"}

    def checked(properties):
        result = convert(properties, hostname="c", defaults=defaults, overrides=folders)
        if result.problems:
            raise ConfigError(str(result.problems))
        return result

    properties = {"zookeeper.connect": "zk", **dict(given)}
    return discovery.convert_with_quorum(properties, folders, checked, joins=joins).settings


def test_a_broker_without_an_id_never_takes_that_of_a_stopped_broker_on_another_host():
    assert new_member(None, C, [RUNNING]).node_id == 1003
    assert new_member(None, B, [RUNNING]).node_id == 1002


@pytest.mark.parametrize(
    ("members", "reason"),
    [
        ([Member(CLUSTER, 7, {7: A})], "has the id 7 too"),
        ([Member(CLUSTER, 1, {1: B})], "do not respond at b:9592"),
        ([Member(CLUSTER, 1, {})], "accepts no other nodes"),
        ([RUNNING, Member(DEFAULT_CLUSTER, 1, {1: B})], "several clusters"),
        ([Member(CLUSTER, 10, dict.fromkeys(range(10, 25), A))], "at most 15"),
    ],
)
def test_a_broker_that_cannot_join_the_others_forms_no_cluster_of_its_own(members, reason):
    with pytest.raises(CannotJoin, match=reason):
        new_member(7, C, members)


def test_later_starts_use_the_saved_cluster_and_the_voters_seen_since(zookeeper):
    first = started()
    assert (first["cluster.id"], first["node.id"]) == (CLUSTER, "1003")
    assert started({"zookeeper.connect": ""}) == first
    zookeeper.learn([Member(CLUSTER, 4, {4: Voter("d", 1, 2)}), Member("other", 5, {5: A})])
    assert started()["controller.quorum.voters"] == f"4@d:2,{first['controller.quorum.voters']}"
    assert started({"controller.quorum.voters": "1003@c:9093"})["cluster.id"] == CLUSTER
    assert zookeeper.joins == 1
    with pytest.raises(ConfigError, match="data of broker 1003, not 2"):
        started({"broker.id": "2"})


@pytest.fixture
def server(monkeypatch):
    """Replace the fake client with the real one, and give that a server in memory."""
    monkeypatch.setattr(discovery, "ZooKeeper", ZooKeeper)
    return MemoryZooKeeper(monkeypatch)


def emptied():
    Path(discovery.FILE_NAME).unlink()


def test_an_emptied_broker_keeps_its_cluster_while_all_others_are_stopped(server, capsys):
    """Issue 836 of rancher/k3k: a server with an emptied volume formed a parallel cluster."""
    server.run(RUNNING)
    assert started()["cluster.id"] == CLUSTER
    emptied()
    server.stop_brokers()
    server.after(600, lambda: server.run(RUNNING))
    assert started()["cluster.id"] == CLUSTER
    assert "the stopped brokers [1001, 1002, 1003]" in capsys.readouterr().err
    assert not server.children("/ottla-empty")


@pytest.mark.parametrize("fault", ["stop", "lose_data"])
def test_a_waiting_broker_forms_no_cluster_when_zookeeper_fails(server, monkeypatch, fault):
    """Issue 10880 of seaweedfs: a master that reached no peer formed a cluster of its own."""
    monkeypatch.setattr(client, "STOPPED_BROKERS_WAIT_SECONDS_MAX", 200)
    server.run(RUNNING)
    started({"broker.id": "1"})
    emptied()
    server.stop_brokers()
    server.after(10, getattr(server, fault))
    with pytest.raises(ConfigError, match=r"stopped brokers \[1001, 1002\].*start them"):
        started({"broker.id": "1"})
    assert not [*Path().iterdir()]


@pytest.mark.parametrize("given", [{}, {"broker.id": "7"}])
def test_a_first_start_and_an_emptied_only_broker_never_wait(server, capsys, given):
    first = started(given)
    emptied()
    server.stop_brokers()
    assert started(given)["cluster.id"] != first["cluster.id"]
    assert server.seconds < 10
    assert "waiting" not in capsys.readouterr().err


def test_brokers_that_are_all_empty_form_a_new_cluster(server):
    server.run(Member(CLUSTER, 1, {1: A, 2: B}))
    started({"broker.id": "3"})
    emptied()
    server.stop_brokers()
    server.after(20, lambda: server.wait_empty(1))
    server.after(90, lambda: server.wait_empty(2))
    assert started({"broker.id": "3"})["cluster.id"] != CLUSTER
    assert server.seconds > 90
    assert Member.decode(server.values["/ottla"]).voters.keys() == {3}


def test_a_restarted_empty_broker_does_not_count_twice(server):
    running = Member(CLUSTER, 1001, {1001: A})
    server.run(running)
    started()
    emptied()
    server.stop_brokers()
    earlier = server.wait_empty(None)
    server.after(client.SESSION_SECONDS, lambda: server.values.pop(earlier))
    server.after(60, lambda: server.run(running))
    assert started()["cluster.id"] == CLUSTER


def test_a_running_broker_records_its_cluster_again_but_a_lone_one_erases_no_record(server):
    server.run(RUNNING)
    started()
    server.after(5, lambda: server.values.update({"/ottla": b""}))
    server.watch(10)
    recorded = server.values["/ottla"]
    assert Member.decode(recorded).voters.keys() == {1001, 1002, 1003}
    emptied()
    server.stop_brokers()
    Path("log").mkdir()
    started()
    server.watch(10)
    assert server.children("/ottla")
    assert server.values["/ottla"] == recorded


@pytest.mark.parametrize("folder", ["log", "metadata"])
def test_data_of_an_earlier_release_stays_a_cluster_of_its_own(zookeeper, folder):
    Path(folder).mkdir()
    settings = started()
    assert (settings["cluster.id"], settings["node.id"]) == (DEFAULT_CLUSTER, "1")
    assert zookeeper.joins == 0
    assert not Path(discovery.FILE_NAME).exists()


def test_without_zookeeper_only_a_broker_that_seems_alone_starts(zookeeper):
    zookeeper.members = None
    assert started()["cluster.id"] == DEFAULT_CLUSTER
    with pytest.raises(ConfigError, match="may be one of several"):
        started({"broker.id": "2"})
    assert not Path(discovery.FILE_NAME).exists()


def test_a_check_and_wrong_settings_touch_neither_zookeeper_nor_the_volume(zookeeper):
    started({"broker.id": "2"}, joins=False)
    with pytest.raises(ConfigError, match=r"num\.partitions"):
        started({"num.partitions": "x"})
    assert (zookeeper.joins, list(Path().iterdir())) == (0, [])


@pytest.mark.parametrize("content", ["", "[]", '{"voters": {}}'])
def test_a_damaged_file_never_makes_a_broker_a_new_one(content):
    Path(discovery.FILE_NAME).write_text(content, "utf-8")
    with pytest.raises(ConfigError, match="cannot read"):
        started()
