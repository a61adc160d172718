"""Which server AWS's files lead to. These tests only compute settings, and send no request."""

import pytest

from storage.archive.cloud_credentials import aws_settings
from storage.archive.store import StoreError

SERVER = "http://127.0.0.1:9"
ENDPOINT = f"endpoint_url = {SERVER}\n"
VARIABLES = {
    "AWS_ACCESS_KEY_ID": "dummy",
    "AWS_SECRET_ACCESS_KEY": "dummy",
    "AWS_EC2_METADATA_DISABLED": "true",
}


@pytest.fixture
def server_of(tmp_path, monkeypatch):
    def server_of(config, credentials="", **variables):
        (tmp_path / ".aws/config").write_text(config)
        (tmp_path / ".aws/credentials").write_text(credentials)
        return aws_settings(VARIABLES | variables).get("endpoint")

    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / ".aws").mkdir()
    return server_of


@pytest.mark.parametrize(
    ("config", "name"),
    [
        (f'[profile "store"]\n{ENDPOINT}', "store"),
        (f"[profile 'my store']\n{ENDPOINT}", "my store"),
        (f"[profile my\\ store]\n{ENDPOINT}", "my store"),
        (f"[profile \t store ]\n{ENDPOINT}", "store"),
        (f'[profile "default"]\n{ENDPOINT}', ""),
        (f"[profile it's]\n[default]\n{ENDPOINT}", ""),
        (f"[default]\nservices = my own\n[services 'my own']\ns3 =\n  {ENDPOINT}", ""),
    ],
)
def test_a_title_is_split_as_a_shell_does(server_of, config, name):
    assert server_of(config, AWS_PROFILE=name) == SERVER


@pytest.mark.parametrize(
    ("config", "credentials", "variables"),
    [
        (f"[profile store]\n{ENDPOINT}", "", {"AWS_PROFILE": "stroe"}),
        ("", "", {"AWS_DEFAULT_PROFILE": "store"}),
        ("", "", {"AWS_PROFILE": "default"}),
        ("", "", {"AWS_CONFIG_FILE": "~/missing"}),
        ("", "", {"AWS_SHARED_CREDENTIALS_FILE": "~/.aws"}),
        (f"[store]\n{ENDPOINT}", "[store]", {"AWS_PROFILE": "store"}),
        ("[profile store]", f"[profile store]\n{ENDPOINT}", {"AWS_PROFILE": "store"}),
        (f"[profile my store]\n{ENDPOINT}", "[my store]", {"AWS_PROFILE": "my store"}),
        (f'[profile "store]\n{ENDPOINT}', "[store]", {"AWS_PROFILE": "store"}),
        (f"[default]\nendpoint-url = {SERVER}", "", {}),
        (f"[default]\n{ENDPOINT}", "[default]\nendpoint_url =", {}),
        (f"[profile b]\n{ENDPOINT}", "[a]", {"AWS_PROFILE": "a", "AWS_DEFAULT_PROFILE": "b"}),
    ],
)
def test_a_profile_in_doubt_is_refused_unless_a_variable_names_the_server(
    server_of, config, credentials, variables
):
    with pytest.raises(StoreError):
        server_of(config, credentials, **variables)
    assert server_of(config, credentials, **variables, AWS_ENDPOINT_URL=SERVER) == SERVER


@pytest.mark.parametrize(
    ("config", "variables"),
    [
        ("", {}),
        (f"[profile store]\n{ENDPOINT}", {}),
        (f"[default]\n{ENDPOINT}[profile amazon]", {"AWS_PROFILE": "amazon"}),
        (f"[default]\nservices = own\n[services own]\nsts =\n  {ENDPOINT}", {}),
    ],
)
def test_a_profile_without_a_server_means_amazon(server_of, config, variables):
    assert server_of(config, **variables) is None
