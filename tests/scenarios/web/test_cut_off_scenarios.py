"""Cut-offs that need their own cluster: a silent broker, certificates and OAuth tokens."""

import asyncio
import ssl
import time

from ottla.client import Admin, AuthenticationError, Security
from ottla.protocol.messages.metadata_request import MetadataRequest
from ottla.testing import Cluster
from tests.support.http import web
from tests.support.in_loop import in_loop
from tests.support.security.sasl_client import Client, log_in
from tests.support.security.sasl_cluster import PROVIDER, sasl_cluster
from tests.support.security.secured_cluster import secured_cluster
from tests.support.security.user_accounts import admin_of, ottla


def test_the_commands_report_what_changed_and_name_a_silent_broker(tmp_path):
    file = tmp_path / "password"
    file.write_text("first")
    with Cluster(brokers=3, secure=True) as cluster:
        ottla(cluster, "add", "bob", "--new-password-file", file)
        own = ottla(cluster, "password", "--generate", "--json", user="bob", password_file=file)
        with admin_of(cluster, "bob", own.json["password"]) as bob:
            bob.describe_cluster()
        assert ottla(cluster, "join", "User:bob", "a", "Group:b").output == "bob is in a, b.\n"
        assert ottla(cluster, "leave", "bob", "a").output == "bob is in b.\n"
        assert "yourself" in ottla(cluster, "cut-off", "admin").error
        assert "exactly the name" in ottla(cluster, "cut-off", "bbo", "--dry-run").error
        cluster.kill(3)
        done = ottla(cluster, "cut-off", "bob", "--json")
        assert done.code == 1
        assert 3 in done.json["unconfirmed_brokers"]
        cluster.start(3)
        _, response = asyncio.run(log_in(cluster, 3, "bob", own.json["password"]))
        assert "cut" in response.error_message
        _, listed = ottla(cluster, "list", "--json").json
        assert (listed["groups"], listed["cut_off"]) == (["b"], True)
        assert ottla(cluster, "readmit", "bob").output == "Readmitted bob.\n"


@in_loop
async def test_a_certificate_does_not_connect_after_a_cut_off(tmp_path):
    with secured_cluster(tmp_path) as secured, Admin(secured.open_address) as admin:
        signed = secured.authority.sign("carol")
        tls = ssl.create_default_context(cafile=signed.authority)
        tls.load_cert_chain(signed.certificate, signed.key)
        host, port = secured.address.split(":")
        client = Client(*await asyncio.open_connection(host, int(port), ssl=tls))
        assert (await client.ask(MetadataRequest(), 12)).brokers
        url = f"https://{secured.cluster.http_address(1)}"
        with web.client(secured.cluster, base_url=url, verify=tls) as http:
            web.ok(http.get("/v1/topics"))
            admin.cut_off_user("carol")
            assert http.get("/v1/topics").status_code == 401
        assert await client.is_closed()
        client = Client(*await asyncio.open_connection(host, int(port), ssl=tls))
        client.send(MetadataRequest(), 12)
        assert await client.is_closed()


def test_an_oauth_token_from_before_a_cut_off_never_works_again(tmp_path):
    def works(token):
        with web.client(secured.cluster, headers={"authorization": f"Bearer {token}"}) as http:
            over_http = http.get("/v1/topics").is_success
        address = f"127.0.0.1:{secured.ports['SASL_PLAINTEXT']}"
        try:
            with Admin(address, security=Security(token=token)) as bob:
                return over_http, bool(bob.list_topics())
        except AuthenticationError:
            return over_http, False

    with sasl_cluster(tmp_path) as secured, Admin(secured.cluster.bootstrap) as admin:
        old = PROVIDER.token("bob", iat=int(time.time()))
        assert works(old) == (True, True)
        admin.cut_off_user("bob")
        new = PROVIDER.token("bob", iat=int(time.time()) + 1)
        assert works(old) == works(new) == (False, False)
        admin.readmit_user("bob")
        assert (works(old), works(new)) == ((False, False), (True, True))
