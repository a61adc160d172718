"""A Kafka cluster in memory with users and access control entries. It does not enforce them."""

from __future__ import annotations

from typing import Any

from ottla.core.errors import ErrorCode
from ottla.core.security.acls import (
    Acl,
    AclFilter,
    AclPermission,
    Operation,
    PatternType,
    ResourceType,
)
from ottla.protocol.api import ApiKey
from ottla.protocol.message import Message
from ottla.protocol.messages import (
    alter_user_scram_credentials_response,
    create_acls_response,
    delete_acls_response,
    describe_acls_response,
    describe_user_scram_credentials_response,
)
from tests.support.client.fake_kafka import BROKER_RESOURCE, SERVED, FakeKafka


class AccessKafka(FakeKafka):
    """`users`: by name and mechanism the last change of the password. `acls`: in order."""

    def __init__(self, brokers: int = 3) -> None:
        super().__init__(brokers)
        self.served = (
            *SERVED,
            ApiKey.DESCRIBE_ACLS,
            ApiKey.CREATE_ACLS,
            ApiKey.DELETE_ACLS,
            ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS,
            ApiKey.ALTER_USER_SCRAM_CREDENTIALS,
        )
        self.users: dict[str, dict[int, Any]] = {}
        self.acls: dict[Acl, None] = {}

    def _describe_configs(self, request: Any, node_id: int) -> Message:
        response: Any = super()._describe_configs(request, node_id)
        for result in response.results:
            if (
                result.resource_type == BROKER_RESOURCE
                and not (result.resource_name or "0").isdecimal()
            ):
                result.error_code, result.configs = ErrorCode.INVALID_REQUEST, []
        return response

    def _describe_acls(self, request: Any, node_id: int) -> Message:
        m = describe_acls_response
        if code := self._error(ApiKey.DESCRIBE_ACLS):
            return m.DescribeAclsResponse(error_code=code, error_message=None)
        wanted = AclFilter(
            ResourceType(request.resource_type_filter),
            PatternType(request.pattern_type_filter),
            request.resource_name_filter,
            request.principal_filter,
            request.host_filter,
            Operation(request.operation),
            AclPermission(request.permission_type),
        )
        return m.DescribeAclsResponse(
            resources=[
                m.DescribeAclsResource(
                    acl.resource,
                    acl.name,
                    acl.pattern,
                    [m.AclDescription(acl.principal, acl.host, acl.operation, acl.permission)],
                )
                for acl in filter(wanted.matches, self.acls)
            ]
        )

    def _create_acls(self, request: Any, node_id: int) -> Message:
        results = []
        for one in request.creations:
            code = self._error(ApiKey.CREATE_ACLS)
            results.append(create_acls_response.AclCreationResult(code, None))
            if not code:
                acl = Acl(
                    ResourceType(one.resource_type),
                    PatternType(one.resource_pattern_type),
                    one.resource_name,
                    one.principal,
                    one.host,
                    Operation(one.operation),
                    AclPermission(one.permission_type),
                )
                self.acls[acl] = None
        return create_acls_response.CreateAclsResponse(results=results)

    def _delete_acls(self, request: Any, node_id: int) -> Message:
        m = delete_acls_response
        results = []
        for one in request.filters:
            wanted = AclFilter(
                ResourceType(one.resource_type_filter),
                PatternType(one.pattern_type_filter),
                one.resource_name_filter,
                one.principal_filter,
                one.host_filter,
                Operation(one.operation),
                AclPermission(one.permission_type),
            )
            found = [acl for acl in self.acls if wanted.matches(acl)]
            for acl in found:
                del self.acls[acl]
            matching = [
                m.DeleteAclsMatchingAcl(
                    resource_type=acl.resource,
                    resource_name=acl.name,
                    pattern_type=acl.pattern,
                    principal=acl.principal,
                    host=acl.host,
                    operation=acl.operation,
                    permission_type=acl.permission,
                )
                for acl in found
            ]
            results.append(m.DeleteAclsFilterResult(matching_acls=matching))
        return m.DeleteAclsResponse(filter_results=results)

    def _describe_user_scram_credentials(self, request: Any, node_id: int) -> Message:
        m = describe_user_scram_credentials_response
        names = list(self.users) if request.users is None else [user.name for user in request.users]
        return m.DescribeUserScramCredentialsResponse(
            results=[
                m.DescribeUserScramCredentialsResult(
                    name,
                    0 if name in self.users else int(ErrorCode.RESOURCE_NOT_FOUND),
                    None,
                    [
                        m.CredentialInfo(mechanism, one.iterations)
                        for mechanism, one in self.users.get(name, {}).items()
                    ],
                )
                for name in names
            ]
        )

    def _alter_user_scram_credentials(self, request: Any, node_id: int) -> Message:
        m = alter_user_scram_credentials_response
        codes: dict[str, int] = {}
        changes = [*request.upsertions, *request.deletions]
        assert len({one.name for one in changes}) == len(changes), "Kafka refuses this"
        for one in request.upsertions:
            self.users.setdefault(one.name, {})[one.mechanism] = one
            codes[one.name] = 0
        for one in request.deletions:
            known = self.users.get(one.name, {}).pop(one.mechanism, None) is not None
            codes[one.name] = 0 if known else int(ErrorCode.RESOURCE_NOT_FOUND)
            if not self.users.get(one.name):
                self.users.pop(one.name, None)
        return m.AlterUserScramCredentialsResponse(
            results=[
                m.AlterUserScramCredentialsResult(name, code, None) for name, code in codes.items()
            ]
        )
