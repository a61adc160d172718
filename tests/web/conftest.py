"""The fixtures of the web tests."""

from tests.support.web_fixtures import cluster, http, topic

__all__ = ["cluster", "http", "topic"]
