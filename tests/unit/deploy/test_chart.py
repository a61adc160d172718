"""What deploy/helm renders. `make campaign WHAT=kubernetes` runs it."""

import base64
import json
import re
import subprocess
from datetime import UTC, datetime

import promql_parser
import pytest
import yaml
from ottla_server.kubernetes.prepare import prepare

from broker.server.settings.check import validate
from deploy.helm.render import CHART, HELM, KUSTOMIZE, files, render
from ottla import __version__
from tests.support.cluster.dashboards import selectors
from tests.support.cluster.kubernetes import FakeApi, release_of, settings_of
from tests.support.paths import ROOT

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.needs("helm")]

PAGE = (ROOT / "docs/deploy/kubernetes.md").read_text("utf-8")
OF_THE_MANUAL = yaml.safe_load(re.search(r"```yaml\n(.*?)```", PAGE, re.S)[1])
OUTSIDE = {"enabled": True, "host": "kafka.example.com"}


def test_helm_finds_no_fault():
    subprocess.run(["helm", "lint", "--strict", CHART, "-f", HELM / "small.yaml"], check=True)
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text("utf-8"))
    assert chart["version"] == chart["appVersion"] == __version__


def test_the_folders_for_kustomize_are_current():
    for name, text in files().items():
        assert (KUSTOMIZE / name).read_text("utf-8") == text, "run `make generate`"


def test_records_cannot_be_put_in_a_folder_that_ends_with_the_pod():
    with pytest.raises(ValueError, match="off its volume"):
        render({"brokers": {"env": [{"name": "OTTLA_LOG_DIRS", "value": "/tmp/x"}]}})
    with pytest.raises(ValueError, match="all brokers share"):
        render({"archive": {"url": "/tmp"}})
    mounts = [{"name": "nfs", "mountPath": "/nfs"}]
    assert render({"archive": {"url": "/nfs/a"}, "brokers": {"volumeMounts": mounts}})


def test_topics_keep_their_minimum_unless_the_values_choose_one():
    name = "OTTLA_OTTLA_KEEP_MIN_INSYNC_REPLICAS"
    assert name in str(render({}))
    assert name not in str(render({"settings": {"min.insync.replicas": 2}}))


def test_the_largest_long_is_not_rounded():
    assert str(2**63 - 1) in str(render({"settings": {"log.retention.ms": 2**63 - 1}}))


def test_the_name_of_a_file_is_not_applied_as_its_content():
    with pytest.raises(ValueError, match="--set-file"):
        render({"apply": {"file": "ottla.yaml"}})


@pytest.mark.parametrize(
    ("name", "values"),
    [
        ("ottla", {}),
        ("manual", OF_THE_MANUAL),
        ("one", {"brokers": {"replicas": 1}, "controllers": {"replicas": 1}}),
        ("many", {"brokers": {"replicas": 11}, "controllers": {"replicas": 5}}),
        ("ports", {"external": OUTSIDE | {"type": "NodePort"}}),
        (
            "own",
            {
                "external": OUTSIDE | {"tlsSecret": "own-listener"},
                "certificates": {"extraNames": ["*.kafka.example.com"]},
            },
        ),
        ("long" * 10, {"podNames": {"enabled": True}}),
    ],
)
def test_every_node_passes_the_servers_check_without_a_warning(name, values, tmp_path):
    resources, api = render(values, release=name), FakeApi()
    prepare(api, release_of(resources, name), datetime.now(UTC))
    assert {*resources["Role", f"{name}-prepare"]["rules"][1]["resourceNames"]} == {*api.secrets}
    assert max(len(one) for kind, one in resources if kind == "Service") <= 63
    for role in ("broker", "controller"):
        spec = resources["StatefulSet", f"{name}-{role}"]["spec"]
        first = spec["ordinals"]["start"]
        for number in range(first, first + spec["replicas"]):
            node = settings_of(resources, name, role, number, api.secrets, tmp_path / str(number))
            assert validate(node) == []
            service = node.addresses.advertised_internal().host.rpartition(".")[2]
            assert resources["Service", service]["spec"]["publishNotReadyAddresses"]
            if role == "broker" and "external" in values:
                (port,) = resources["Service", f"{service}-external"]["spec"]["ports"]
                assert node.addresses.advertised()[1].address.port == port.get("nodePort", 9094)


@pytest.mark.parametrize(
    ("values", "complaint"),
    [
        ({"brokers": {"replica": 4}}, "replica"),
        ({"brokers": {"replicas": 0}}, "replicas"),
        ({"controllers": {"replicas": 2}}, "replicas"),
        ({"brokers": {"storage": {"size": "100GB"}}}, "size"),
        ({"settings": {"log": {"format": "text"}}}, "settings"),
        ({"settings": {"log.dirs": "/tmp"}}, "sets log.dirs itself"),
        ({"settings": {"super.users": "User:ann"}}, "security.superUsers"),
        ({"external": {"enabled": True}}, "external.host"),
        ({"external": OUTSIDE, "security": {"enabled": False}}, "open the cluster"),
    ],
)
def test_a_mistake_in_the_values_is_refused(values, complaint):
    with pytest.raises(ValueError, match=complaint):
        render(values)


def test_rendering_again_changes_nothing_and_owns_no_secret():
    """As in bitnami/charts 23407 and 36246, where each sync changed ids and passwords."""
    first = render(OF_THE_MANUAL)
    assert render(OF_THE_MANUAL, "--is-upgrade") == first
    assert "Secret" not in {kind for kind, _ in first}


def test_a_setting_restarts_the_pods_and_a_new_broker_does_not():
    def pods(values):
        return [
            one["spec"]["template"] for key, one in render(values).items() if "StatefulSet" in key
        ]

    assert (
        pods({"brokers": {"replicas": 10}}) == pods({}) != pods({"settings": {"num.partitions": 2}})
    )


def test_the_fields_that_kubernetes_cannot_change_are_those_of_the_released_manifests():
    values = OF_THE_MANUAL | {"brokers": {"podLabels": {"team": "a"}}}
    spec = render(values)["StatefulSet", "ottla-broker"]["spec"]
    name = {"app.kubernetes.io/name": "ottla"}
    assert spec["selector"] == {"matchLabels": name | {"app.kubernetes.io/component": "broker"}}
    assert (spec["serviceName"], spec["podManagementPolicy"]) == ("ottla-broker", "Parallel")
    assert [one["metadata"] for one in spec["volumeClaimTemplates"]] == [
        {"name": "data", "labels": name}
    ]


def test_two_releases_share_no_name_and_select_only_their_own_pods():
    values = OF_THE_MANUAL | {"certificates": {"source": "cert-manager"}, "apply": {"file": "#"}}
    for (_, name), resource in render(values, release="second").items():
        assert name.startswith("second")
        for key in resource.get("spec", {}).keys() & {"selector", "podSelector"}:
            assert "second" in str(resource["spec"][key])


def test_the_users_text_and_numbers_arrive_unchanged():
    text = '  a: "{{ .Values }}" \\ $(POD) ü\r\n---\n'
    settings = {"a": text, "b": 2**40, "c": ["x", "y"], "d": False, "log.format": None}
    found = render({"settings": settings, "apply": {"file": text}})
    variables = found["ConfigMap", "ottla-settings"]["data"]
    assert [variables[f"OTTLA_{key}"] for key in "ABCD"] == [text, str(2**40), "x,y", "false"]
    assert "OTTLA_LOG_FORMAT" not in variables
    (stored,) = found["ConfigMap", "ottla-apply"]["binaryData"].values()
    assert base64.b64decode(stored).decode() == text


def test_cert_manager_issues_the_same_names_and_keeps_the_nodes_authority_private():
    found = render({"certificates": {"source": "cert-manager", "issuerRef": {"name": "company"}}})
    assert not release_of(found).certificates
    for authority, signed in release_of(render({})).certificates.items():
        for name, hosts in signed.items():
            spec = found["Certificate", name]["spec"]
            assert (spec["secretName"], spec["dnsNames"]) == (name, hosts)
            assert spec["issuerRef"]["name"] == ("company" if "listener" in name else authority)


def test_kafkas_names_are_optional_and_recorded_only_for_their_release():
    assert ("PrometheusRule", "ottla-kafka-names") not in render(OF_THE_MANUAL)
    with pytest.raises(ValueError, match=r"set monitoring\.podMonitor too"):
        render({"monitoring": {"kafkaNames": True}})
    found = render({"monitoring": {"podMonitor": True, "kafkaNames": True}})
    groups = found["PrometheusRule", "ottla-kafka-names"]["spec"]["groups"]
    for rule in [rule for group in groups for rule in group["rules"]]:
        for matchers in selectors(promql_parser.parse(rule["expr"])):
            assert (matchers["namespace"], matchers["job"]) == ("streams", "ottla")
        rule["expr"] = re.sub(r'namespace="streams",job="ottla",?', "", rule["expr"])
        rule["expr"] = rule["expr"].replace("{}", "")
    source = yaml.safe_load((ROOT / "deploy/prometheus/kafka_names.yml").read_text("utf-8"))
    assert groups == source["groups"]


def test_all_alerts_and_dashboards_are_installed_and_alerts_see_only_their_release():
    found = render(OF_THE_MANUAL)
    (source,) = yaml.safe_load((ROOT / "deploy/prometheus/alerts.yml").read_text("utf-8"))["groups"]
    (group,) = found["PrometheusRule", "ottla"]["spec"]["groups"]
    for rule, original in zip(group["rules"], source["rules"], strict=True):
        assert rule["annotations"] == original["annotations"]
        selected = selectors(promql_parser.parse(rule["expr"]))
        assert {(one.get("namespace"), one.get("job")) for one in selected} == {
            ("streams", "ottla")
        }
    dashboards = found["ConfigMap", "ottla-dashboards"]["data"]
    assert {name: json.loads(text) for name, text in dashboards.items()} == {
        f"ottla-{file.name}": json.loads(file.read_bytes())
        for file in (ROOT / "deploy/grafana/dashboards").iterdir()
    }
