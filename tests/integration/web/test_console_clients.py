"""The console and `ottla top` show the clients of real brokers."""

from dataclasses import replace

from ottla.client import Admin
from ottla.client.options import ClientOptions
from ottla.testing import Cluster
from tests.support.client.command_line import ottla
from tests.support.http import web


def test_the_page_and_the_command_show_a_client_id_as_text():
    client_id = "<script>\u202e"
    options = replace(ClientOptions.make(30), client_id=client_id)
    with (
        Cluster(1) as cluster,
        Admin(cluster.bootstrap, options=options) as admin,
        web.client(cluster) as http,
    ):
        admin.create_topic("orders", 1)
        for query in ("", "?sort=client-id", "?sort=errors&reverse=on"):
            page = http.get(f"/console/clients{query}")
            assert r"<bdi>&lt;script&gt;\u202e</bdi>" in page.text
        report = ottla(cluster.bootstrap, "top --json").json
        assert client_id in [row["client_id"] for row in report["clients"]]
        assert "orders" in [row["topic"] for row in report["topics"]]
        web.check_no_errors(cluster)
