from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from broker.http.monitoring_access import MonitoringAccess
from broker.http.readiness import Readiness, health_routes
from broker.http.routes import HttpRequest
from broker.settings.node import WebSettings
from ottla.core.health.problems import Problem, ProblemKind

TOKEN = "a-secret-of-some-length"
STRANGER = HttpRequest("GET", "/", host="10.0.0.7")


def access(host: str, *, has_authorizer: bool = True, **web: Any) -> MonitoringAccess:
    settings: Any = SimpleNamespace(
        web=WebSettings(**web),
        addresses=SimpleNamespace(http=lambda: SimpleNamespace(host=host)),
        access=SimpleNamespace(has_authorizer=has_authorizer),
    )
    return MonitoringAccess.of(settings)


@pytest.mark.parametrize(
    ("host", "options", "is_open"),
    [
        ("0.0.0.0", {}, False),
        ("127.0.0.1", {"trusted_proxies": ("127.0.0.1",)}, False),
        ("127.0.0.1", {"allowed_hosts": ("kafka.example",)}, False),
        ("127.0.0.1", {}, True),
        ("0.0.0.0", {"has_authorizer": False}, True),
        ("0.0.0.0", {"published_on_loopback": True, "allowed_hosts": ("broker-1",)}, True),
    ],
)
def test_with_an_authorizer_metrics_that_others_can_reach_need_a_token(
    host: str, options: dict[str, Any], is_open: bool
) -> None:
    made = access(host, **options)
    assert (made.may_scrape(STRANGER), made.lacks_token) == (is_open, not is_open)


def test_a_controller_without_a_token_names_no_topics_once_the_cluster_has_acls() -> None:
    made = access("0.0.0.0", has_authorizer=False)
    assert made.may_metrics_name_topics()
    made.cluster_has_acls = lambda: True
    assert made.may_scrape(STRANGER)
    assert not made.may_metrics_name_topics()
    assert not made.may_health_name_topics(STRANGER)


@pytest.mark.parametrize("path", ["/health/ready", "/health/serving"])
@pytest.mark.parametrize(
    ("host", "token", "web", "names_topics"),
    [
        ("10.0.0.7", "", {}, False),
        ("10.0.0.7", "wrong", {"metrics_token": TOKEN}, False),
        ("127.0.0.6", "", {"metrics_token": TOKEN}, False),
        ("127.0.0.1", "", {"trusted_proxies": ("127.0.0.1",)}, False),
        ("10.0.0.7", TOKEN, {"metrics_token": TOKEN}, True),
        ("127.0.0.1", "", {}, True),
    ],
)
def test_health_names_topics_only_with_the_token_or_on_the_own_machine(
    path: str, host: str, token: str, web: dict[str, Any], names_topics: bool
) -> None:
    readiness = Readiness()
    readiness.stage = None
    for add in (readiness.add, readiness.add_serving_check):
        add(lambda: iter(["the replica of salaries-0 is not in its ISR"]))
    problem = Problem(ProblemKind.LOG_DAMAGED, "salaries-1 is damaged", "repair salaries-1")
    readiness.add_problem_source(lambda: iter([problem]))
    route = health_routes(readiness, access("0.0.0.0", **web).may_health_name_topics)[path]
    request = HttpRequest("GET", path, {"authorization": f"Bearer {token}"}, host)
    response = asyncio.run(route(request))
    assert response.status == 503
    assert b"not in its ISR" in response.body
    assert (b"salaries" in response.body) == names_topics
