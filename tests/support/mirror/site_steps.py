"""What an administrator does at a site of virtual_clusters.py."""

from dataclasses import astuple

from ottla.client.configs import ConfigChange, ConfigOperation, ConfigResource, ResourceKind
from ottla.client.quotas import QuotaEntity
from ottla.core.security.acls import AclFilter
from tests.support.mirror.entries import entries

LEVEL = {"share.isolation.level": "read_committed"}


def grant(site, *texts):
    site.admin.create_acls([*entries(*texts)])


def revoke(site, *texts):
    site.admin.delete_acls([AclFilter(*astuple(one)) for one in entries(*texts)])


def fill(site):
    site.admin.create_topic("orders", 1)
    site.write("orders", 100)
    site.admin.set_offsets("billing", {("orders", 0): 10})
    changes = [ConfigChange(key, ConfigOperation.SET, value) for key, value in LEVEL.items()]
    site.admin.alter_configs(ConfigResource(ResourceKind.GROUP, "billing"), changes)
    site.admin.alter_quotas(
        QuotaEntity({"client-id": "c", "user": None}), {"producer_byte_rate": 9}
    )


def restrict_link(site, topics="*"):
    site.link_principal = "User:link"
    grant(site, f"allow link read topic {topics}", f"allow link describe_configs topic {topics}")
    grant(site, "allow link describe group *", "allow link describe cluster kafka-cluster")
