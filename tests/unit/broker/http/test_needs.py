"""Every HTTP route declares whether it needs a confirmation.

integration/web/test_isolated_broker.py checks the routes that the node serves itself.
"""

import pytest

from broker.http.needs import (
    NEEDS_CURRENT_METADATA_BY_SECTION,
    path_needs_current_metadata,
    path_section,
)
from broker.http.routes import CONSOLE_PATH, OPENAPI_PATH, REGISTRY_ID_PATH, REGISTRY_VERSION_PATH
from broker.http.site.messages import SIGN_ON_CALLBACK_PATH
from broker.web.api.app import OPERATIONS
from broker.web.console.app import PAGES
from broker.web.registry.app import ROUTES

WITH_DATA = [
    *(CONSOLE_PATH + page.path for page in PAGES),
    *(CONSOLE_PATH + path for path in ("/login", SIGN_ON_CALLBACK_PATH)),
    *(operation.path for operation in OPERATIONS),
    *ROUTES,
    *("/", REGISTRY_ID_PATH, REGISTRY_VERSION_PATH),
]
WITHOUT_DATA = [
    "/health/live",
    "/metrics",
    OPENAPI_PATH,
    "/console/static/a.css",
    "/console/logout",
]


def test_the_table_names_the_section_of_every_route_and_no_other():
    assert {
        *map(path_section, WITH_DATA + WITHOUT_DATA)
    } == NEEDS_CURRENT_METADATA_BY_SECTION.keys()


def test_exactly_the_routes_that_read_the_metadata_need_a_confirmation():
    assert [*filter(path_needs_current_metadata, WITH_DATA + WITHOUT_DATA)] == WITH_DATA


@pytest.mark.parametrize("path", ["/console/new", "/v1/new", "/exporters", "//subjects/", "/v1"])
def test_an_unknown_or_unusual_path_needs_a_confirmation(path):
    assert path_needs_current_metadata(path)
