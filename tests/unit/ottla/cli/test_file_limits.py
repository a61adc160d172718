"""A file that is too deep or too large is refused with a sentence."""

import pytest

from broker.server.settings.loading import load_node_settings
from ottla.client.settings.cluster_settings import read_client_file
from ottla.core.errors import ConfigError
from ottla.core.reassignment.plan_file import parse_plan
from ottla.tools.apply.yaml_nodes import parse_yaml
from ottla.tools.deploy.machine_folder import read_json

DEEP = "[" * 500_000
ENTRY = '{"partitions": [{"topic": "t", "partition": 0, "replicas": ["%s"]}]}'


@pytest.mark.parametrize("text", [DEEP, ENTRY % ("9" * 5_000), ENTRY % 2**31], ids=len)
def test_a_plan_has_limits(text):
    with pytest.raises(ConfigError, match="the plan"):
        parse_plan(text)


def test_a_deep_file_of_a_machine_is_damaged(tmp_path):
    (file := tmp_path / "machines.json").write_text(DEEP)
    with pytest.raises(ConfigError, match="damaged"):
        read_json(file)


@pytest.mark.parametrize(
    "text",
    ["a = " + "[" * 2_000, "a = " + "9" * 5_000],
    ids=len,
)
def test_toml_has_limits(text, tmp_path):
    (file := tmp_path / "some.toml").write_text(text)
    with pytest.raises(ConfigError, match="not valid TOML"):
        read_client_file(file)
    with pytest.raises(ConfigError, match="not valid TOML"):
        load_node_settings(str(file), {})


def test_large_yaml_is_refused_before_it_is_parsed():
    with pytest.raises(ConfigError, match="more than 8,000,000 characters"):
        parse_yaml("]" * 8_000_001, "file")


def test_an_alias_counts_as_all_values_of_its_anchor():
    with pytest.raises(ConfigError, match="line 2: the file has more than 500,000 values"):
        parse_yaml(f"a: &a [{'x,' * 800}]\nb: [{'*a,' * 800}]", "file")
