"""The fixtures of the web tests."""

from tests.support.http.web_fixtures import cluster, http, topic

__all__ = ["cluster", "http", "topic"]
