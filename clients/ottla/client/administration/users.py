"""Describes, adds and removes users who authenticate with a password (KIP-554).

Kafka's controller refuses a request that changes two mechanisms of a user, so this module sends one
request for each SCRAM mechanism.
"""

from __future__ import annotations

import stringprep
import unicodedata
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from ottla.client.connections.cluster import Change, Cluster
from ottla.client.errors import check_code, protocol_error
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.scram import ITERATIONS, ScramMechanism, new_salt, salted_password
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.alter_user_scram_credentials_request import (
    AlterUserScramCredentialsRequest,
    ScramCredentialDeletion,
    ScramCredentialUpsertion,
)
from ottla.protocol.messages.alter_user_scram_credentials_response import (
    AlterUserScramCredentialsResponse,
)
from ottla.protocol.messages.describe_user_scram_credentials_request import (
    DescribeUserScramCredentialsRequest,
    UserName,
)
from ottla.protocol.messages.describe_user_scram_credentials_response import (
    DescribeUserScramCredentialsResponse,
)


@dataclass(frozen=True, slots=True)
class UserDescription:
    """A user, and the password's SCRAM iteration count for each mechanism that the user has."""

    name: str
    iterations: Mapping[ScramMechanism, int]


def describe_users(cluster: Cluster, names: Sequence[str] | None) -> list[UserDescription]:
    """Return the users that have a password, sorted by name.

    If `names` is None, all users are returned. Names without a password are left out.
    """
    wanted = None if names is None else [UserName(name) for name in dict.fromkeys(names)]
    request = DescribeUserScramCredentialsRequest(wanted)

    def attempt() -> list[UserDescription]:
        response = cluster.ask(
            ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS, request, DescribeUserScramCredentialsResponse
        )
        check_code(response.error_code, "users", response.error_message)
        users = []
        for result in response.results:
            if result.error_code == ErrorCode.RESOURCE_NOT_FOUND:
                continue
            check_code(result.error_code, f"user '{result.user}'", result.error_message)
            iterations = {
                ScramMechanism(info.mechanism): info.iterations for info in result.credential_infos
            }
            users.append(UserDescription(result.user, iterations))
        return sorted(users, key=lambda user: user.name)

    return cluster.retry("describing users", attempt)


def set_password(
    cluster: Cluster,
    name: str,
    password: str,
    mechanisms: Sequence[ScramMechanism],
    iterations: int = ITERATIONS,
) -> None:
    """Add a user, or change the user's password. The cluster receives only salted hashes.

    This sends Kafka's request, which leaves the connections of the old password open. The old
    password is removed for the other mechanisms.
    """
    for mechanism in mechanisms:
        salt = new_salt()
        salted = salted_password(mechanism, password, salt, iterations)
        credential = ScramCredentialUpsertion(name, mechanism, iterations, salt, salted)
        request = AlterUserScramCredentialsRequest([], [credential])
        _alter(cluster, Change(cluster, ErrorCode.NONE), request, "setting a password")
    for other in set(ScramMechanism).difference(mechanisms):
        # Delete the credential without checking that it exists. A check would need the permission
        # to describe users, and a broker whose metadata is up to date.
        request = AlterUserScramCredentialsRequest([ScramCredentialDeletion(name, other)], [])
        try:
            _alter(cluster, Change(cluster, ErrorCode.NONE), request, "removing the old password")
        except ProtocolError as error:
            if error.code is not ErrorCode.RESOURCE_NOT_FOUND:
                raise


def delete_user(cluster: Cluster, name: str) -> None:
    """Remove a user's password for all mechanisms. Raises ProtocolError RESOURCE_NOT_FOUND."""
    users = describe_users(cluster, [name])
    if not users:
        raise protocol_error(ErrorCode.RESOURCE_NOT_FOUND, f"user '{name}'")
    for mechanism in users[0].iterations:
        request = AlterUserScramCredentialsRequest([ScramCredentialDeletion(name, mechanism)], [])
        change = Change(cluster, ErrorCode.RESOURCE_NOT_FOUND)
        _alter(cluster, change, request, "removing a user")


def is_portable(password: str) -> bool:
    """Return whether a password works with every client.

    Some clients normalize a password with SASLprep (RFC 5802) before they hash it, and Kafka's
    clients do not. A password is portable if SASLprep neither changes nor rejects it.
    """
    if any(map(stringprep.in_table_d1, password)):  # right-to-left text (RFC 3454, section 6)
        ends = password[0] + password[-1]
        if any(map(stringprep.in_table_d2, password)) or not all(map(stringprep.in_table_d1, ends)):
            return False
    changed_or_refused = (  # RFC 4013, section 2
        stringprep.in_table_a1,
        stringprep.in_table_b1,
        stringprep.in_table_c12,
        stringprep.in_table_c21_c22,
        stringprep.in_table_c3,
        stringprep.in_table_c4,
        stringprep.in_table_c5,
        stringprep.in_table_c6,
        stringprep.in_table_c7,
        stringprep.in_table_c8,
        stringprep.in_table_c9,
    )
    return unicodedata.is_normalized("NFKC", password) and not any(
        in_table(character) for character in password for in_table in changed_or_refused
    )


def _alter(
    cluster: Cluster, change: Change, request: AlterUserScramCredentialsRequest, what: str
) -> None:
    """Send the request with retries. `change` recognises a success whose response was lost."""

    def attempt() -> None:
        response = change.ask(
            ApiKey.ALTER_USER_SCRAM_CREDENTIALS, request, AlterUserScramCredentialsResponse
        )
        for result in response.results:
            if not change.was_made(result.error_code):
                check_code(result.error_code, f"user '{result.user}'", result.error_message)

    cluster.retry(what, attempt)
