"""The groups that a token names decide on every broker, over HTTP and Kafka's protocol alike."""

import pytest

from ottla.client import Admin, Security
from ottla.core.errors import OttlaError
from ottla.core.security.acl_words import entries, parse_resource
from ottla.core.security.acls import AclPermission
from ottla.testing import Cluster
from tests.support.http import web
from tests.support.http.web import ok, problem
from tests.support.security.identity_provider import AUDIENCE, ISSUER, IdentityProvider
from tests.support.waiting import wait_until

PROVIDER = IdentityProvider()
STAFF, INTERNS = "/firm/staff", "CN=Summer Interns,O=Firm"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    keys = tmp_path_factory.mktemp("provider") / "keys.json"
    keys.write_bytes(PROVIDER.key_set())
    settings = {
        "sasl.enabled.mechanisms": "SCRAM-SHA-512,OAUTHBEARER",
        "sasl.oauthbearer.jwks.endpoint.url": str(keys),
        "sasl.oauthbearer.expected.issuer": ISSUER,
        "sasl.oauthbearer.expected.audience": AUDIENCE,
        "ottla.oauthbearer.groups.claim.names": "groups",
    }
    with Cluster(brokers=2, secure=True, settings=settings) as cluster:
        with Admin(cluster.bootstrap, security=cluster.security) as admin:
            admin.create_topic("pay", 2)  # each broker leads one partition
            admin.create_acls(
                entry(AclPermission.ALLOW, STAFF, "all")
                + entry(AclPermission.DENY, INTERNS, "write")
            )
        yield cluster
        web.check_no_errors(cluster)


def entry(permission, group, operation):
    resources = [parse_resource("topic:pay")]
    return entries(permission, f"Group:{group}", operation, resources, ["*"], prefix=False)


def test_two_tokens_of_one_user_have_the_rights_of_their_own_groups(cluster):
    def bearer(*groups):
        return {"authorization": f"Bearer {PROVIDER.token('ann', groups=groups)}"}

    staff, intern, outsider = bearer(STAFF), bearer(STAFF, INTERNS), bearer()
    with web.client(cluster) as http:
        wait_until(lambda: http.get("/v1/topics/pay", headers=staff).is_success)
        for index in range(2):
            path = f"/v1/topics/pay/records?partition={index}"
            problem(http.get("/v1/topics/pay", headers=outsider), 403)
            problem(http.post(path, content=b"x", headers=intern), 403)
            ok(http.post(path, content=b"x", headers=staff))
            problem(http.get("/v1/topics/pay", headers=outsider), 403)
        assert len(ok(http.get("/v1/topics/pay/records", headers=intern))["records"]) == 2


def test_an_assigned_group_changes_the_rights_of_an_open_connection(cluster):
    def as_bob(*groups):
        token = PROVIDER.token("bob", groups=groups)
        return Admin(cluster.bootstrap, security=Security(token=token, tls=cluster.security.tls))

    def sees(client):
        return "pay" in [one.name for one in client.list_topics()]

    with (
        Admin(cluster.bootstrap, security=cluster.security) as admin,
        as_bob() as plain,
        as_bob(STAFF) as staff,
    ):
        assert (sees(plain), sees(staff)) == (False, True)
        admin.alter_user_groups("bob", add=[STAFF])
        assert sees(plain)
        admin.alter_user_groups("bob", remove=[STAFF])
        assert (sees(plain), sees(staff)) == (False, True)


def test_a_cut_off_covers_a_token_with_the_address_in_another_case(cluster):
    token = PROVIDER.token("Lead@Example.com")
    security = Security(token=token, tls=cluster.security.tls)
    with (
        Admin(cluster.bootstrap, security=cluster.security) as admin,
        Admin(cluster.bootstrap, security=security) as lead,
        web.client(cluster, headers={"authorization": f"Bearer {token}"}) as http,
    ):
        lead.list_topics()
        ok(http.get("/v1/topics"))
        admin.cut_off_user("lead@example.com")
        assert admin.describe_cut_off("lead@example.com").connections
        problem(http.get("/v1/topics"), 401)
        with pytest.raises(OttlaError, match="refused"):
            lead.list_topics()
