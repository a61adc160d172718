"""Rights, logins and `ottla user` commands on a secure cluster."""

from dataclasses import replace

from ottla.client import Admin
from ottla.core.security.acls import Acl, AclPermission, PatternType, ResourceType
from tests.support.cluster.shell import run_in_child


def admin_of(cluster, user, password, **more):
    security = replace(cluster.security, user=user, password=password, **more)
    return Admin(cluster.bootstrap, security=security)


def ottla(cluster, *words, user="admin", password_file=None):
    password_file = password_file or cluster.directory / "clients" / "admin.password"
    login = ("--user", user, "--password-file", password_file)
    authority = ("--tls-ca", cluster.directory / "certs" / "ca.pem")
    return run_in_child(*login, *authority, "user", *words, bootstrap=cluster.bootstrap)


def allow(user, operation, name, host="*", resource=ResourceType.TOPIC):
    principal = f"User:{user}"
    return Acl(resource, PatternType.LITERAL, name, principal, host, operation, AclPermission.ALLOW)
