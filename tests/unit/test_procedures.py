"""Each problem that the doctor or an alert names links to a procedure in the manual."""

import re

import pytest
import yaml

from ottla.cli.terminal.status_view import finding_json
from ottla.core.health.problems import ProblemKind
from ottla.tools.local import procedures
from ottla.tools.local.checklist import with_checklist
from ottla.tools.local.doctor import BrokerPlace, ClusterFacts, ReportedProblem, diagnose
from ottla.tools.local.findings import Finding, FindingKind
from tests.support.paths import ROOT

OWN_METRICS = {"disk_full": "directory_full == 1", "log_directory_offline": "directory_online == 0"}


@pytest.fixture(scope="module")
def alerts():
    (group,) = yaml.safe_load((ROOT / "deploy/prometheus/alerts.yml").read_text("utf-8"))["groups"]
    return group["rules"]


def section_at(link):
    """The text between the linked heading and the next one."""
    path, anchor = link.split("#")
    for section in re.split(r"\n#+ ", (ROOT / path).read_text("utf-8")):
        title, _, text = section.partition("\n\n")
        if re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-") == anchor:
            return text
    pytest.fail(f"{link} does not exist")


def finding_for(kind):
    facts = ClusterFacts(problems=[ReportedProblem("node 1", kind, "cause", "remedy")])
    diagnosis = diagnose(facts)
    (finding,) = (*diagnosis.findings, *diagnosis.hints)
    return finding_json(finding)


def test_every_alert_links_to_a_procedure(alerts):
    for alert in alerts:
        assert section_at(alert["annotations"]["procedure"])


@pytest.mark.parametrize("kind", [kind.value for kind in ProblemKind])
def test_the_doctor_and_the_alert_link_a_problem_to_the_symptom_that_names_it(kind, alerts):
    link = finding_for(kind)["procedure"]
    symptom = section_at(link).partition("\n\n")[0]
    assert f"`{kind}`" in symptom
    expression = OWN_METRICS.get(kind, f'ottla_node_problem{{kind="{kind}"}}')
    (alert,) = (alert for alert in alerts if expression in alert["expr"])
    assert alert["annotations"]["procedure"] == link


def test_a_problem_of_a_later_release_is_reported_without_a_link():
    assert finding_for("unheard_of") == {
        "kind": "unheard_of",
        "problem": "node 1: cause",
        "remedy": "remedy",
        "steps": [],
    }


def test_the_links_of_the_doctors_own_findings_lead_to_procedures():
    links = [link for name, link in vars(procedures).items() if re.fullmatch("[A-Z][A-Z_]+", name)]
    assert procedures.NODE_DOWN_LINK in links
    for link in links:
        assert section_at(link)


def test_each_kind_of_the_doctors_own_findings_has_a_link_and_a_name_of_its_own():
    assert {*FindingKind}.isdisjoint(kind.value for kind in ProblemKind)
    for kind in FindingKind:
        assert section_at(Finding.with_steps(kind, "problem").procedure)


def test_unmet_and_unchecked_items_of_the_checklist_have_a_link():
    facts = ClusterFacts(places={1: BrokerPlace("kafka-1", None)}, unread=["broker 1"])
    unmet, unchecked = with_checklist(diagnose(facts), facts, is_production=True).findings
    assert unmet.procedure == unchecked.procedure == procedures.CHECKLIST_LINK
