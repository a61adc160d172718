"""The doctor names brokers whose clients are super users without a login."""

import pytest

from ottla.tools.local.checklist import with_checklist
from ottla.tools.local.doctor import BrokerPlace, ClusterFacts, diagnose

SECURE = {
    "authorizer.class.name": "StandardAuthorizer",
    "listeners": "SASL_SSL://0.0.0.0:9092",
    "super.users": "User:admin",
}
RESCUED = SECURE | {
    "listeners": "SASL_SSL://0.0.0.0:9092,PLAINTEXT://127.0.0.1:9099",
    "super.users": "User:admin; User:ANONYMOUS",
}
CONVERTED = RESCUED | {
    "listeners": "CLIENTS://0.0.0.0:9092,INTERNAL://127.0.0.1:9093",
    "listener.security.protocol.map": "CLIENTS:SASL_SSL,INTERNAL:PLAINTEXT",
}


def diagnosis_of(brokers):
    settings = dict(enumerate(brokers, 1))
    facts = ClusterFacts(settings=settings, places={1: BrokerPlace("localhost", None)})
    return with_checklist(diagnose(facts), facts, is_production=False)


@pytest.mark.parametrize("brokers", [[RESCUED, SECURE, SECURE], [RESCUED]])
def test_a_forgotten_temporary_listener_is_a_problem(brokers):
    diagnosis = diagnosis_of(brokers)
    (finding,) = diagnosis.findings
    assert "PLAINTEXT://127.0.0.1:9099 of broker 1 controls the cluster" in finding.problem
    assert finding.remedy.startswith("remove User:ANONYMOUS")
    assert not diagnosis.hints


@pytest.mark.parametrize("count", [1, 3])
def test_the_inter_broker_listener_of_converted_settings_is_a_hint(count):
    diagnosis = diagnosis_of([CONVERTED] * count)
    assert diagnosis.healthy
    assert {hint.kind for hint in diagnosis.hints} == {"anonymous_super_user"}


@pytest.mark.parametrize("listeners", ["PLAINTEXT://127.0.0.1:9092", "SASL_SSL://0.0.0.0:9092"])
def test_nothing_is_reported_without_logins_or_without_a_plaintext_listener(listeners):
    diagnosis = diagnosis_of([RESCUED | {"listeners": listeners}])
    assert not diagnosis.findings
    assert not diagnosis.hints
