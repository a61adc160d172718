"""The user and the groups of a token, in the forms of real identity providers."""

import pytest

from broker.api.security.sasl.claims import GROUPS_MAX, identity_from_claims
from broker.api.security.sasl.exchange import AuthenticationFailed
from broker.api.security.sasl.settings import OAuthSettings


def proof(claims, *paths, **settings):
    settings = OAuthSettings(groups_claims=paths, **settings)
    return identity_from_claims({"sub": "alice", "exp": 1, **claims}, settings)


@pytest.mark.parametrize(
    ("path", "claims", "groups"),
    [
        ("groups", {"groups": ["Everyone", "Sales, EU", ""]}, {"Everyone", "Sales, EU"}),
        ("groups", {"groups": ["/a/b", "/a/b", "b"]}, {"/a/b", "b"}),
        ("groups", {"groups": "CN=a,OU=b"}, {"CN=a,OU=b"}),
        ("groups", {"groups": [17]}, {"17"}),
        ("groups", {"groups": None}, set()),
        ("realm_access.roles", {"realm_access": {"roles": ["a"]}}, {"a"}),
        ("realm_access.roles", {}, set()),
        ("access.my.app.roles", {"access": {"my": {}, "my.app": {"roles": ["a"]}}}, {"a"}),
        ("https://example.com/roles", {"https://example.com/roles": ["a"]}, {"a"}),
        ("https://example.com/app.roles", {"https://example.com/app": {"roles": ["a"]}}, {"a"}),
        ("roles", {"roles": ["a"], "_claim_names": {"groups": "src1"}, "hasgroups": True}, {"a"}),
    ],
)
def test_groups_are_read_from_their_claim(path, claims, groups):
    assert proof(claims, path).groups == groups
    assert proof(claims).groups == set()


def test_several_claims_add_up_and_a_string_may_be_split():
    claims = {"groups": "a, b", "roles": ["c,d"]}
    assert proof(claims, "groups", "roles", groups_delimiter=",").groups == {"a", "b", "c,d"}


@pytest.mark.parametrize(
    ("claims", "cause"),
    [
        ({"_claim_names": {"groups": "src1"}}, "left the claim groups out"),
        ({"hasgroups": True}, "left the claim groups out"),
        ({"groups": {"roles": ["a"]}}, "neither a group nor a list"),
        ({"groups": ["a", {"name": "b"}]}, "neither a group nor a list"),
        ({"groups": [True]}, "neither a group nor a list"),
        ({"groups": ["\ud800"]}, "neither a group nor a list"),
        ({"groups": ["a"] * (GROUPS_MAX + 1)}, "more than 1000 groups"),
        ({"sub": "\ud800"}, "no claim sub"),
    ],
)
def test_a_token_is_refused_if_a_name_cannot_be_read(claims, cause):
    with pytest.raises(AuthenticationFailed) as refused:
        proof(claims, "groups")
    assert cause in refused.value.cause


@pytest.mark.parametrize(
    ("own", "group"), [(None, "sso:admins"), ("g:", "g:admins"), ("", "admins")]
)
def test_the_prefix_of_users_is_that_of_groups_unless_they_have_their_own(own, group):
    claims = {"user": {"name": "admin"}, "groups": ["admins"]}
    found = proof(claims, "groups", name_claim="user.name", name_prefix="sso:", groups_prefix=own)
    assert (found.principal, found.groups) == ("User:sso:admin", {group})


GOOGLE = {"iss": "https://accounts.google.com", "email_verified": True}


@pytest.mark.parametrize(
    ("name_claim", "claims", "by_default", "if_required"),
    [
        ("email", {}, True, False),
        ("email", {"email_verified": None}, True, False),
        ("email", {"email_verified": "true"}, True, True),
        ("email", {"email_verified": "False"}, False, False),
        ("email", {"xms_edov": "1"}, True, True),
        ("email", {"xms_edov": "0", "email_verified": True}, False, False),
        ("email", GOOGLE, True, False),
        ("email", GOOGLE | {"hd": "example.com"}, True, True),
        ("email", GOOGLE | {"email": "lead@gmail.com"}, True, True),
        ("email", GOOGLE | {"email": "lead@notgmail.com"}, True, False),
        ("a.b/email", {"a.b/email": "x@example.com", "email_verified": True}, True, False),
        ("a.b/email", {"a.b/email": "x@example.com", "a.b/email_verified": True}, True, True),
        ("upn", {"upn": "Lead@example.com", "email_verified": False}, False, False),
        ("upn", {"upn": "lead", "email_verified": False}, True, True),
        ("sub", {"sub": "lead@example.com", "email_verified": False}, True, True),
    ],
)
def test_an_address_names_a_user_as_far_as_it_is_verified(
    name_claim, claims, by_default, if_required
):
    claims = {"exp": 1, "email": "lead@example.com", **claims}
    for is_required, is_admitted in ((False, by_default), (True, if_required)):
        settings = OAuthSettings(name_claim=name_claim, requires_verified_email=is_required)
        if is_admitted:
            assert identity_from_claims(claims, settings).principal == f"User:{claims[name_claim]}"
        else:
            with pytest.raises(AuthenticationFailed) as refusal:
                identity_from_claims(claims, settings)
            assert "verified" in refusal.value.cause
