"""What the image decides before it starts in Kafka's place. tests/compose runs it."""

from pathlib import Path

import pytest
from ottla_server.container import discovery, start, volumes, wurstmeister

from broker.control.requests import NewTopic
from ottla.core.errors import ConfigError
from tests.compose.kafka_services import LOGIN_FILE, PLAIN, SETUPS, own_entry_point
from tests.support.paths import ROOT


@pytest.fixture(autouse=True)
def mount(tmp_path, monkeypatch):
    """A container whose usual folder is usual/data. The function mounts a volume."""
    mounts = {}

    def mount(name, kind="ext4"):
        (tmp_path / name).mkdir()
        mounts[tmp_path / name] = (name, kind)

    def mount_of(path):
        found = (one for point, one in mounts.items() if Path(path).is_relative_to(point))
        return next(found, ("root", "overlay"))

    mount("own")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(volumes, "mount_of", mount_of)
    monkeypatch.setattr(volumes, "OTTLA_VOLUME", tmp_path / "own")
    monkeypatch.setattr(volumes, "KAFKA_DEFAULT_FOLDERS", (tmp_path / "usual/data",))
    monkeypatch.setattr(start, "_SETTINGS_FOLDERS", (str(tmp_path),))
    monkeypatch.setattr(discovery, "own_host", lambda *_: "this-container")
    return mount


def folders():
    settings = volumes.folder_settings({"log.dirs": "a, b", "metadata.log.dir": "m"})
    return " ".join(settings.values()).replace(f"{Path.cwd()}/", "")


@pytest.mark.parametrize(
    ("mounted", "expected"),
    [
        ("", "own/log own/metadata"),
        ("usual", "usual/data/ottla/log usual/data/ottla/metadata"),
        ("usual b", "b/ottla/log b/ottla/metadata"),
        ("a b m", "a/ottla/log,b/ottla/log m/ottla/metadata"),
    ],
)
def test_data_goes_on_the_mounted_volumes(mount, mounted, expected):
    for name in mounted.split():
        mount(name)
    assert folders() == expected


def test_data_does_not_go_into_memory_unless_log_dirs_says_so(mount):
    mount("usual", "tmpfs")
    assert folders().startswith("own/")
    mount("a", "tmpfs")
    assert folders().startswith("a/")


def test_a_further_mount_does_not_hide_the_data(mount):
    mount("usual")
    before = folders()
    Path("usual/data/ottla/log").mkdir(parents=True)
    mount("a")
    assert folders() == before


def test_a_further_disk_does_not_hide_the_metadata(mount):
    for name in "abm":
        mount(name)
    Path("b/ottla/metadata").mkdir(parents=True)
    assert folders() == "a/ottla/log,b/ottla/log b/ottla/metadata"


def test_only_a_setting_of_the_user_turns_the_conversion_off():
    dockerfile = (ROOT / "deploy/Dockerfile").read_text("utf-8")
    assert all(f"{name}={value}" in dockerfile for name, value in start.IMAGE_VARIABLES.items())
    others = start.IMAGE_VARIABLES | {"OTTLA_SERVICE_HOST": "x", "OTTLA_BOOTSTRAP": "x"}
    assert not start.has_ottla_variables(others)
    for name in ("LOG_DIRS", "LOG_RETENTION_MS", "LISTENER_NAME_A_SSL_CLIENT_AUTH"):
        assert start.has_ottla_variables(others | {f"OTTLA_{name}": "1"})


@pytest.mark.parametrize("setup", [one for one in SETUPS if not one().needs_login])
def test_the_nodes_of_a_public_setup_agree_on_their_cluster(setup):
    nodes = [one["environment"] for one in setup().services.values() if "environment" in one]
    results = [start.convert_environment(one).settings for one in nodes]
    assert len({one["node.id"] for one in results}) == len(nodes)
    for name in ("cluster.id", "controller.quorum.bootstrap.servers"):
        assert len({one[name] for one in results}) == 1


def test_only_the_servers_users_of_a_jaas_file_are_created():
    Path("logins").write_text(
        f'KafkaServer {{ {PLAIN}\n // user_old="x"\n /* user_older="x" */ user_ann="a//}}b"; }};\n'
        f'Server {{ {PLAIN} user_zookeeper="x"; }};'
    )
    environment = own_entry_point().services["kafka"]["environment"]
    environment["KAFKA_OPTS"] = f"-Xmx1g {LOGIN_FILE}logins -Da=b"
    combined = start.convert_environment(environment)
    assert combined.users == {"ann": "a//}b"}
    assert "only with a new cluster" in start.notes_on_users(combined)[0]
    environment["KAFKA_CFG_PROCESS_ROLES"] = "broker"
    environment["KAFKA_CFG_CONTROLLER_QUORUM_VOTERS"] = "9@voter:9093"
    assert "ann are not created" in start.notes_on_users(start.convert_environment(environment))[0]


def test_variables_override_a_mounted_file_and_arguments_override_both():
    names = ("num.partitions", "log.retention.ms", "log.retention.bytes")
    Path("server.properties").write_text("".join(f"{name}=7\n" for name in names))
    environment = {"KAFKA_LOG_RETENTION_MS": "8", "KAFKA_LOG_RETENTION_BYTES": "8"}
    settings = start.convert_environment(environment, overrides=["log.retention.bytes=9"]).settings
    assert [settings[name] for name in names] == ["7", "8", "9"]


def test_all_problems_are_reported_at_once():
    with pytest.raises(ConfigError, match=r"(?s)absent\.conf.*num\.partitions"):
        start.convert_environment(
            {"KAFKA_OPTS": f"{LOGIN_FILE}absent.conf", "KAFKA_NUM_PARTITIONS": "x"}
        )


def test_an_empty_file_of_the_image_does_not_hide_a_mounted_one(tmp_path, monkeypatch):
    monkeypatch.setattr(start, "_SETTINGS_FOLDERS", (str(tmp_path / "own"), str(tmp_path)))
    Path("own/server.properties").touch()
    Path("server.properties").write_text("num.partitions=7")
    assert start.convert_environment({}).settings["num.partitions"] == "7"


def test_kafkas_data_in_a_folder_with_a_containers_name_is_refused():
    Path("usual/data/kafka-logs-4f2a").mkdir(parents=True)
    Path("usual/data/kafka-logs-4f2a/recovery-point-offset-checkpoint").touch()
    with pytest.raises(ConfigError, match="kafka-logs-4f2a' contains data of Apache Kafka"):
        folders()


@pytest.mark.parametrize(
    ("text", "separator"),
    [
        ("a:3:2,b:1:1:compact,c", ""),
        ('"a:3:2, b:1:1:compact,\n c,"', ""),
        ("a:3:2\nb:1:1:compact\nc", "$'\n'"),
        ("a:3:2:]b:1:1:compact]c", "]"),
    ],
)
def test_declared_topics_are_read_with_any_separator(text, separator):
    variables = {"KAFKA_CREATE_TOPICS": text, "KAFKA_CREATE_TOPICS_SEPARATOR": separator}
    compacted = NewTopic("b", 1, 1, configs={"cleanup.policy": "compact"})
    expected = [NewTopic("a", 3, 2), compacted, NewTopic("c")]
    assert wurstmeister.declared_topics(variables) == (expected, [])
    assert start.convert_environment(variables).unused == ()


@pytest.mark.parametrize("entry", ["b:x:1", "b/c:1:1", "b:1:1:compact:x", "--config"])
def test_a_malformed_topic_is_reported_and_the_others_are_kept(entry):
    topics, (note,) = wurstmeister.declared_topics({"KAFKA_CREATE_TOPICS": f"{entry},a:1:1"})
    assert topics == [NewTopic("a", 1, 1)]
    assert repr(entry) in note


@pytest.mark.process
@pytest.mark.parametrize(
    ("variables", "expected"),
    [
        ({"HOSTNAME_COMMAND": "echo found", "PORT_COMMAND": "echo 7"}, "found:7"),
        ({"HOSTNAME_COMMAND": "false", "KAFKA_ADVERTISED_HOST_NAME": "given"}, "given:9092"),
        ({"HOSTNAME_COMMAND": "false", "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://a:1"}, "a:1"),
        (
            {
                "HOSTNAME_COMMAND": "echo found",
                "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://_{HOSTNAME_COMMAND}:1",
            },
            "found:1",
        ),
    ],
)
def test_a_command_runs_only_if_a_variable_needs_its_output(variables, expected):
    assert (
        start.convert_environment(variables).settings["advertised.listeners"]
        == f"PLAINTEXT://{expected}"
    )


@pytest.mark.process
def test_a_command_without_output_prevents_the_start():
    with pytest.raises(ConfigError, match="HOSTNAME_COMMAND printed nothing"):
        start.convert_environment({"HOSTNAME_COMMAND": "no-such-program | cat"})
