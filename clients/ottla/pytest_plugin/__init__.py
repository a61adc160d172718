"""The pytest fixtures `ottla_cluster`, `ottla_clean_cluster` and `ottla_topic`.

pytest loads this plugin wherever Ottla is installed. It imports and starts nothing else until a
test uses a fixture, or the settings name a variable or a port.

    settings.py   reads pytest's settings and the marker
    clusters.py   the clusters of one process, and what happens to them around each test
    variables.py  sets and watches the variables of `ottla_env`
    listing.py    stands in for the cluster in a run that only lists tests or fixtures
    sharing.py    one cluster for all workers of pytest-xdist
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final

import pytest

if TYPE_CHECKING:
    from ottla.pytest_plugin.clusters import Clusters
    from ottla.testing import Cluster

_FIXTURES: Final = frozenset({"ottla_cluster", "ottla_clean_cluster", "ottla_topic"})
_OPTIONS_THAT_RUN_NO_TESTS: Final = (
    "collectonly",
    "showfixtures",
    "show_fixtures_per_test",
    "setupplan",
    "markers",
    "cacheshow",
)
"""With one of these options, pytest runs no test and no fixture. This is called a *listing run*."""
_LISTING_PLUGIN_NAME: Final = "ottla-listing"
_CLUSTERS_PLUGIN_NAME: Final = "ottla-clusters"
"""The name under which `Clusters` is registered.

That plugin implements the hooks around each test.
"""


def pytest_addoption(parser: pytest.Parser) -> None:
    # In [tool.pytest], a setting of the type "string" rejects a number without quotes.
    version: Any = getattr(pytest, "version_tuple", ())
    number_type: Any = str | int if version[:2] >= (9, 2) else "string"
    parser.addini("ottla_brokers", "brokers of Ottla's clusters", type=number_type, default="3")
    parser.addini("ottla_secure", "whether Ottla's clusters are secure", type="bool", default=False)
    parser.addini("ottla_apply", "a file for 'ottla apply' that Ottla's clusters begin with")
    parser.addini("ottla_topics", "topics to create, as NAME or NAME:PARTITIONS", type="linelist")
    parser.addini("ottla_settings", "settings of the brokers, as NAME=VALUE", type="linelist")
    parser.addini("ottla_env", "variables to set, such as BROKERS={bootstrap}", type="linelist")
    parser.addini("ottla_port", "a fixed port for the first broker", type=number_type, default="")
    parser.addini(
        "ottla_http_port", "the same for its schema registry", type=number_type, default=""
    )
    parser.addini("ottla_shared", "one cluster for all xdist workers", type="bool", default=False)
    parser.addini("ottla_clean_up", "delete earlier tests' records", type="bool", default=True)
    parser.addini(
        "ottla_always_start", "start brokers also for --collect-only", type="bool", default=False
    )
    parser.getgroup("ottla").addoption(
        "--ottla-keep",
        action="store_true",
        help="stop at the first failure, keep its cluster running, and print the console's address",
    )


@pytest.hookimpl(tryfirst=True)  # before pytest-django imports the project's settings
def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    options = early_config.known_args_namespace
    if not (options.help or options.version):
        _start_cluster_before_import(early_config)


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "ottla(settings): settings of Ottla's brokers for this test")
    if config.option.ottla_keep and not _runs_no_tests(config):
        config.option.maxfail = 1
        _clusters_plugin(config)


def pytest_sessionstart(session: pytest.Session) -> None:
    _start_cluster_before_import(
        session.config
    )  # a plugin that conftest.py loads misses the earlier hook


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item) -> None:
    if _FIXTURES.intersection(getattr(item, "fixturenames", ())) and not _runs_no_tests(
        item.config
    ):
        _clusters_plugin(item.config)


@pytest.fixture(scope="session")
def ottla_cluster(pytestconfig: pytest.Config) -> Cluster:
    """A ready cluster that all tests of the run share."""
    return _clusters_plugin(pytestconfig).main()


@pytest.fixture
def ottla_clean_cluster(pytestconfig: pytest.Config) -> Iterator[Cluster]:
    """A cluster that is reset before each test: healthy, empty and on real time."""
    with _clusters_plugin(pytestconfig).clean() as cluster:
        yield cluster


@pytest.fixture
def ottla_topic(request: pytest.FixtureRequest) -> str:
    """A new topic: in `ottla_clean_cluster` if the test uses that, else in `ottla_cluster`."""
    is_clean = "ottla_clean_cluster" in request.fixturenames
    name = "ottla_clean_cluster" if is_clean else "ottla_cluster"
    cluster: Cluster = request.getfixturevalue(name)
    return cluster.fresh_topic()


def _start_cluster_before_import(config: pytest.Config) -> None:
    """Start the cluster before the project is imported, if pytest's settings publish its address.

    A listing run registers `Listing` instead, and starts no cluster.
    """
    early_start_settings = ("ottla_env", "ottla_port", "ottla_http_port", "ottla_shared")
    try:
        is_needed = any(config.getini(name) for name in early_start_settings)
        only_lists = _runs_no_tests(config)
    except (TypeError, ValueError) as error:
        raise pytest.UsageError(f"Ottla's settings: {error}") from None
    if not is_needed:
        return
    if not only_lists:
        _clusters_plugin(config).prepare()
    elif not config.pluginmanager.has_plugin(_LISTING_PLUGIN_NAME):
        from ottla.pytest_plugin.listing import Listing  # noqa: PLC0415

        config.pluginmanager.register(Listing(config), _LISTING_PLUGIN_NAME)


def _runs_no_tests(config: pytest.Config) -> bool:
    options = config.known_args_namespace
    is_listing = any(getattr(options, name, None) for name in _OPTIONS_THAT_RUN_NO_TESTS)
    return is_listing and not config.getini("ottla_always_start")


def _clusters_plugin(config: pytest.Config) -> Clusters:
    from ottla.pytest_plugin.clusters import Clusters  # noqa: PLC0415

    clusters = config.pluginmanager.get_plugin(_CLUSTERS_PLUGIN_NAME)
    if not isinstance(clusters, Clusters):
        clusters = Clusters(config)
        config.pluginmanager.register(clusters, _CLUSTERS_PLUGIN_NAME)
    return clusters
