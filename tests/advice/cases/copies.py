"""Archives and mirrors."""

import shutil

from ottla.core.health.steps import Action
from ottla.core.identifiers import uuid_text
from tests.advice.case import Setup, case
from tests.advice.real_site import RealSite
from tests.advice.site import TOPIC

ALONE = {"brokers": 1, "replication_factor": 1}
COPIED = "copied"


def back_up(site):
    """Restart the broker with an archive, and return its folder once it has a restore point."""
    archive = site.directory / "archive"
    archive.mkdir()
    site.stop(1)
    site.settings[1] |= {"ottla.archive.url": str(archive), "ottla.archive.lag.max.ms": 2_000}
    site.start(1)
    site.wait_serving(1)
    site.wait_until(lambda: site.ottla("backup", "create", "one", code=None).code == 0, "a point")
    return archive


@case("topics_without_backup", **ALONE)
def the_backup_of_a_topic_is_turned_off(site):
    back_up(site)
    site.ottla("config", "set", "ottla.backup.enable=false", "--topic", TOPIC)


@case("archive_behind", **ALONE)
def the_archive_accepts_no_writes(site):
    archive = back_up(site)
    away = archive.rename(site.directory / "away")
    archive.write_bytes(b"")
    site.write(TOPIC, 0)
    site.on(Action.REPAIR_ARCHIVE, lambda _: (archive.unlink(), away.rename(archive)))
    site.on(Action.INVESTIGATE, lambda _: None)


@case("archive_damaged", **ALONE)
def the_archive_is_replaced_by_an_older_copy(site):
    archive = back_up(site)
    older = shutil.copytree(archive, site.directory / "older")
    site.write(TOPIC, 0)
    site.ottla("backup", "create", "two")
    site.stop(1)
    shutil.rmtree(archive)
    older.rename(archive)
    site.start(1)
    site.wait_serving(1)
    site.may_risk_loss = True
    site.on(Action.INVESTIGATE, lambda step: site.ottla(*step.command[1:]))


@case("archive_foreign", **ALONE)
def the_broker_returns_with_an_older_copy_of_its_disk(site):
    back_up(site)
    site.stop(1)
    older = shutil.copytree(site.folder(1), site.directory / "older")
    site.start(1)
    site.wait_serving(1)
    site.produce((TOPIC, 0), 10, 20)
    site.ottla("backup", "create", "two")
    site.stop(1)
    shutil.rmtree(site.folder(1))
    older.rename(site.folder(1))
    site.start(1)
    site.wait_serving(1)


def mirror(site):
    """Start another cluster, and mirror its topic `COPIED`."""
    (site.directory / "source").mkdir()
    settings = {"cluster.id": uuid_text(b"source of mirror")}
    source = RealSite(Setup(**ALONE, settings=settings), site.directory / "source")
    site.cleanup.enter_context(source.started())
    source.create_topic(COPIED, [1])
    site.ottla("mirror", "create", "old", "--from", source.bootstrap, "--topic", f"{COPIED}*")
    site.ottla("mirror", "status", "old", "--wait")
    return source


@case("mirror_behind", **ALONE)
def a_mirror_is_paused(site):
    mirror(site)
    site.ottla("mirror", "pause", "old")


@case("mirror_stopped", **ALONE)
def a_mirrored_topic_is_deleted_at_its_source(site):
    mirror(site).ottla("topic", "delete", COPIED, "--yes", "--purge")


@case("mirror_source_written", **ALONE)
def the_source_has_a_new_topic_after_a_promotion(site):
    source = mirror(site)
    site.ottla("mirror", "promote", "old")
    source.create_topic(f"{COPIED}-later", [1])
