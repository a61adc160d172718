"""The dashboards are the ones that their script makes; each expression is PromQL of our metrics."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import promql_parser
import pytest
import yaml
from grafana_foundation_sdk.cog.encoder import JSONEncoder
from grafana_foundation_sdk.cog.plugins import register_default_plugins
from grafana_foundation_sdk.models.dashboard import Dashboard as GrafanaDashboard

from broker.http.metrics.node import ProcessMetricsReader
from controller.metadata.state import INTERNAL_TOPICS
from deploy.grafana.dashboards import DASHBOARDS, FOLDER
from deploy.grafana.grafana_json import to_json
from deploy.grafana.panels import Dashboard
from tests.support.cluster.dashboards import all_panels, color, filled, panels, queries, selectors
from tests.support.paths import ROOT

ALERTS = FOLDER.parents[1] / "prometheus" / "alerts.yml"
METRICS = Path(__file__).parents[3] / "broker" / "http" / "metrics"


def alerts() -> list[dict[str, Any]]:
    return list(yaml.safe_load(ALERTS.read_text("utf-8"))["groups"][0]["rules"])


def known_names() -> set[str]:
    """What broker/http/metrics and the library's collectors name, with the suffixes of samples."""
    text = "".join(file.read_text("utf-8") for file in METRICS.glob("*.py"))
    names = set(re.findall(r'"(ottla_[a-z0-9_]+)"', text))
    names |= {family.name for family in ProcessMetricsReader().read()}
    suffixes = ("", "_total", "_bucket", "_sum", "_count")
    return {name + suffix for name in names for suffix in suffixes} | {"up"}


@pytest.mark.parametrize("dashboard", DASHBOARDS, ids=lambda d: d.name)
def test_the_file_is_what_the_script_makes(dashboard: Dashboard) -> None:
    file = FOLDER / f"{dashboard.name}.json"
    assert file.read_text("utf-8") == to_json(dashboard), "run `make generate`"


def test_there_is_no_other_file() -> None:
    assert {file.stem for file in FOLDER.glob("*.json")} == {d.name for d in DASHBOARDS}


@pytest.mark.parametrize("dashboard", DASHBOARDS, ids=lambda d: d.name)
def test_expressions_are_promql_of_metrics_that_there_are(dashboard: Dashboard) -> None:
    known = known_names()
    for panel in panels(dashboard.name):
        for target in panel["targets"]:
            expression = filled(target["expr"])
            promql_parser.parse(expression)  # ValueError: what is wrong
            used = set(re.findall(r"\b(?:ottla|process|python)_[a-z0-9_]+", expression))
            assert used or "up{" in expression
            assert used <= known, panel["title"]


@pytest.mark.parametrize("rule", alerts(), ids=lambda rule: rule["alert"])
def test_alerts_are_promql_of_metrics_that_there_are_and_say_what_helps(
    rule: dict[str, Any],
) -> None:
    promql_parser.parse(rule["expr"])
    assert set(re.findall(r"\bottla_[a-z0-9_]+", rule["expr"])) <= known_names()
    assert rule["labels"]["severity"] in ("critical", "warning")
    assert set(rule["annotations"]) == {"summary", "remedy", "procedure"}


def test_every_selector_obeys_the_chosen_cluster() -> None:
    chosen = {"job": "a", "namespace": "b", "cluster": "c"}
    for panel, expression in queries(**chosen):
        found = [*selectors(promql_parser.parse(expression))]
        assert found, panel
        assert all(chosen.items() <= matchers.items() for matchers in found), panel


@pytest.mark.parametrize("dashboard", DASHBOARDS, ids=lambda d: d.name)
def test_the_data_source_and_a_single_cluster_are_variables(dashboard: Dashboard) -> None:
    value = json.loads(to_json(dashboard))
    assert value["uid"] == f"ottla-{dashboard.name}"
    source, job, namespace, cluster, *others = value["templating"]["list"]
    assert (source["name"], source["type"]) == ("datasource", "datasource")
    for variable in (job, namespace, cluster):
        assert not variable["multi"]
        assert not variable["includeAll"]
    others = [variable for variable in others if variable["type"] == "query"]
    for variable in others:
        query = variable["query"]["query"]
        assert all(f'=~"${name}"' in query for name in ("job", "namespace", "cluster"))
    targets = [target for panel in panels(dashboard.name) for target in panel["targets"]]
    users = [job, namespace, cluster, *others, *panels(dashboard.name), *targets]
    assert {user["datasource"]["uid"] for user in users} == {"${datasource}"}


def test_stats_show_the_present_and_are_red_without_data() -> None:
    stats = {panel["title"]: panel for panel in all_panels().values() if panel["type"] == "stat"}
    for title, panel in stats.items():
        assert all(target["instant"] and not target["range"] for target in panel["targets"]), title
        assert color(panel, None) == "red", title
    assert {panel["gridPos"]["y"] for panel in stats.values()} == {0}
    assert color(stats["Brokers"], 0) == color(stats["Absent controllers"], 1) == "red"
    colors = [color(stats["Active controllers"], count) for count in range(3)]
    assert colors == ["red", "green", "red"]


@pytest.mark.parametrize("dashboard", DASHBOARDS, ids=lambda d: d.name)
def test_panels_do_not_overlap_and_have_their_own_ids(dashboard: Dashboard) -> None:
    items = json.loads(to_json(dashboard))["panels"]
    rows = [item for item in items if item["type"] == "row"]
    ids = [item["id"] for item in (*rows, *panels(dashboard.name))]
    assert len(set(ids)) == len(ids)
    for visible in (items, *([row, *row["panels"]] for row in rows)):
        taken: set[tuple[int, int]] = set()
        for panel in visible:
            place = panel["gridPos"]
            assert place["x"] + place["w"] <= 24
            cells = {
                (x, y)
                for x in range(place["x"], place["x"] + place["w"])
                for y in range(place["y"], place["y"] + place["h"])
            }
            assert not cells & taken, panel["title"]
            taken |= cells


def differences(ours: Any, theirs: Any, path: str = "") -> Iterator[str]:
    """Yield the paths of the values in `ours` that `theirs` lacks or has changed."""
    if isinstance(ours, dict) and isinstance(theirs, dict):
        for key, value in ours.items():
            yield from differences(value, theirs.get(key), f"{path}/{key}")
    elif isinstance(ours, list) and isinstance(theirs, list):
        for index, pair in enumerate(zip(ours, theirs, strict=True)):
            yield from differences(*pair, f"{path}/{index}")
    elif ours != theirs:
        yield path


@pytest.mark.parametrize("dashboard", DASHBOARDS, ids=lambda d: d.name)
def test_grafanas_models_know_every_field(dashboard: Dashboard) -> None:
    register_default_plugins()
    ours = json.loads(to_json(dashboard))
    theirs = json.loads(json.dumps(GrafanaDashboard.from_json(ours), cls=JSONEncoder))
    assert [*differences(ours, theirs)] == []


def test_every_panel_says_what_is_normal_and_names_only_commands_that_exist() -> None:
    reference = (ROOT / "docs/reference/command-line.md").read_text("utf-8")
    for key, panel in all_panels().items():
        assert "Normal: " in panel["description"], key
        for command in re.findall(r"'(ottla [^']+)'", panel["description"]):
            assert f"\n## {command}\n" in reference, key


def test_a_link_passes_no_variable_to_a_dashboard_where_it_means_something_else() -> None:
    seen: dict[str, Any] = {}
    for dashboard in DASHBOARDS:
        for variable in json.loads(to_json(dashboard))["templating"]["list"]:
            assert seen.setdefault(variable["name"], variable) == variable


@pytest.mark.parametrize("dashboard", DASHBOARDS, ids=lambda d: d.name)
def test_queries_use_only_the_variables_of_their_dashboard(dashboard: Dashboard) -> None:
    text = to_json(dashboard)
    declared = {variable["name"] for variable in json.loads(text)["templating"]["list"]}
    assert set(re.findall(r"\$\{?(?!__)(\w+)", text)) == declared


def test_exactly_the_internal_topics_are_hidden_by_default() -> None:
    variables = json.loads((FOLDER / "topic.json").read_text("utf-8"))["templating"]["list"]
    (switch,) = (variable for variable in variables if variable["name"] == "internal_topics")
    assert set(switch["current"]["value"].split("|")) == INTERNAL_TOPICS
    for key, expression in queries():
        if key.startswith("topic: ") or key in ("cluster: Records in", "cluster: Bytes"):
            assert f'topic!~"{switch["current"]["value"]}"' in expression, key
