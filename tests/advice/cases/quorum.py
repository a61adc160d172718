"""Controllers whose files are damaged or lost, and nodes whose disks are not mounted."""

import os
import shutil
from pathlib import Path

import pytest

from controller.quorum.remedies import mount_disk_steps, quorum_recovery_steps
from ottla.core.health.steps import Action, manual_step
from tests.advice.case import case
from tests.support.machine.mounts import RemovableDisk

NEEDS_ROOT = pytest.mark.skipif(os.geteuid() != 0, reason="mounting needs root")


def voters(site):
    with site.admin() as admin:
        return {voter.node_id: voter.directory_id for voter in admin.describe_quorum().voters}


def last_controller(site):
    """Return the id of the last controller, once it is a voter. The doctor also asks that node."""
    node_ids = site.setup.controller_ids
    site.wait_until(lambda: [*filter(None, voters(site).values())][len(node_ids) - 1 :], "voters")
    site.doctor_options += ["--http", site.http_address(node_ids[-1])]
    return node_ids[-1]


def metadata(site, node_id):
    return Path(site.settings[node_id]["metadata.log.dir"])


def start_with_damaged_raft_log(site, node_id):
    site.stop(node_id)
    with open(metadata(site, node_id) / "journal", "r+b") as raft_log:
        raft_log.seek(700)
        raft_log.write(b"\xa5" * 64)
    site.start(node_id)


def expect_rejoin(site, node_id, start_text):
    folder = metadata(site, node_id)
    text = f"move the files in {folder} elsewhere"
    site.expect_exit(
        node_id,
        "damaged_voter",
        manual_step(Action.EMPTY_FOLDER, text, node_ids=[node_id], path=str(folder)),
        manual_step(Action.START_NODE, start_text, node_ids=[node_id]),
    )


def allow_recovery(site):
    """Let the operator follow "A majority of the controllers is lost" in recovery.md."""

    def recover(step):
        for node_id in site.running():
            site.stop(node_id)
        first = step.node_ids[0] if step.node_ids else site.setup.controller_ids[0]
        nodes = dict.fromkeys([first, *site.broker_ids])
        options = [f"--config={site.folder(node_id) / 'node.toml'}" for node_id in nodes]
        site.ottla("recover", "controller" if step.node_ids else "brokers", *options, "--execute")
        for node_id in site.settings:
            site.start(node_id)
        site.wait_serving(*site.broker_ids)

    site.on(Action.RECOVER_QUORUM, recover)


def move_to_own_disk(site, node_id):
    """Restart a node with its metadata and its first log directory on a disk of their own."""
    site.stop(node_id)
    top = site.folder(node_id) / "disk-1"
    top.mkdir(exist_ok=True)
    if node_id in site.setup.controller_ids:
        metadata(site, node_id).rename(top / "metadata")
        site.settings[node_id]["metadata.log.dir"] = str(top / "metadata")
    content = top.rename(top.with_name("content"))
    disk = site.cleanup.enter_context(RemovableDisk(top).attached())
    shutil.copytree(content, top, dirs_exist_ok=True)
    site.start(node_id)
    site.wait_until(
        lambda: site.ottla("doctor", *site.doctor_options, code=None).code == 0, "health"
    )
    return disk


@case("damaged_voter", controllers=3, auto_join=True, vary=["combined"])
def a_raft_log_is_damaged_with_auto_join(site):
    node_id = last_controller(site)
    start_with_damaged_raft_log(site, node_id)
    expect_rejoin(site, node_id, f"start node {node_id}, which joins the quorum by itself")


@case("damaged_voter", "not_a_voter", controllers=3, vary=["combined"])
def a_raft_log_is_damaged_without_auto_join(site):
    node_id = last_controller(site)
    start_with_damaged_raft_log(site, node_id)
    text = f"start node {node_id} with --join, and run the commands that it prints"
    expect_rejoin(site, node_id, text)


@case("damaged_voter", brokers=2, controllers=2, replication_factor=2, auto_join=True)
def a_raft_log_of_one_of_two_controllers_is_damaged(site):
    start_with_damaged_raft_log(site, last_controller(site))
    site.expect_exit(2, "damaged_voter", *quorum_recovery_steps(1))
    shutil.rmtree(metadata(site, 2))
    allow_recovery(site)


@case("directory_missing", controllers=3, auto_join=True, vary=["combined"], marks=[NEEDS_ROOT])
def a_controller_starts_before_its_disk_is_mounted(site):
    node_id = last_controller(site)
    disk = move_to_own_disk(site, node_id)
    before = voters(site)
    for other_id in site.setup.controller_ids[:-1]:
        file = metadata(site, other_id) / "voter.mounts"
        site.wait_until(file.exists, f"the file {file}")  # a periodic check writes it
        site.wait_until(lambda file=file: str(disk.path) in file.read_text(), "the mount point")
    for controller_id in site.setup.controller_ids:  # as after a power cut
        site.kill(controller_id)
    disk.unmount()
    for controller_id in site.setup.controller_ids:
        site.start(controller_id)
    site.wait_until(lambda: voters(site), "a leader")
    site.sleep(8)  # an empty disk replaces a voter after 3 s

    def mount(step):
        assert voters(site) == before
        assert not [*disk.path.glob("log/*-0")]
        disk.mount()

    site.on(Action.MOUNT_DISK, mount)


@case("directory_missing", controllers=3, auto_join=True, combined=False, marks=[NEEDS_ROOT])
def a_controller_does_without_its_disk(site):
    node_id = last_controller(site)
    disk = move_to_own_disk(site, node_id)
    site.stop(node_id)
    disk.unmount()
    site.start(node_id)


@case("empty_folder", controllers=3, vary=["combined"], marks=[NEEDS_ROOT])
def a_controller_without_auto_join_starts_before_its_disk_is_mounted(site):
    node_id = last_controller(site)
    disk = move_to_own_disk(site, node_id)
    site.stop(node_id)
    disk.unmount()
    site.start(node_id)
    site.expect_exit(node_id, "empty_folder", *mount_disk_steps(node_id, str(disk.path))[1:])
    site.on(Action.MOUNT_DISK, lambda _: disk.mount())


@case("directory_missing", disks=2, vary=["unclean"], marks=[NEEDS_ROOT])
def a_broker_starts_before_one_of_its_disks_is_mounted(site):
    disk = move_to_own_disk(site, 3)
    site.create_topic("single", *[[3]] * 4)
    site.stop(3)
    disk.unmount()
    site.start(3)
    site.wait_serving(3)
    served = [
        index for index in range(4) if (site.log_directory(3, 2) / f"single-{index}").exists()
    ]
    assert 0 < len(served) < 4
    for index in served:
        site.write("single", index)
    assert not [*disk.path.glob("log/*-[0-9]")]
    site.on(Action.MOUNT_DISK, lambda _: disk.mount())


@case("directory_missing", replication_factor=1)
def the_disk_of_an_only_replica_is_replaced(site):
    site.stop(3)
    site.erase(3)
    site.start(3)
    site.accept_loss("orders", 2)


@case("not_a_voter", controllers=3, auto_join=True, vary=["combined"])
def the_disk_of_a_replaced_voter_returns(site):
    node_id = last_controller(site)
    folder, original = metadata(site, node_id), voters(site)[node_id]
    site.stop(node_id)
    kept = folder.rename(folder.with_name("kept"))
    site.start(node_id)
    site.wait_until(lambda: voters(site).get(node_id, original) != original, "the new voter")
    site.stop(node_id)
    shutil.rmtree(folder)
    kept.rename(folder)
    site.wait_until(
        lambda: any(advice.kind == "voter_silent" for advice in site.read_advice(())), "its absence"
    )
    site.start(node_id)


@case("not_a_voter", controllers=3, vary=["auto_join", "combined"])
def a_healthy_voter_is_removed(site):
    removal = site.ottla("quorum", "remove-voter", last_controller(site))
    assert "To add it again: ottla quorum add-voter" in removal.error


@case("metadata_removed", controllers=3, vary=["auto_join", "combined"])
def the_folder_of_a_running_controller_is_emptied(site):
    for name in ("voter.mark", "journal"):
        (metadata(site, last_controller(site)) / name).unlink()


@case("no_quorum", controllers=3, auto_join=True)
def a_majority_of_the_controllers_loses_its_metadata(site):
    last_controller(site)
    for node_id in (2, 3):
        site.kill(node_id)
        shutil.rmtree(metadata(site, node_id))
    for node_id in (2, 3):
        site.start(node_id)
    site.impossible(Action.START_NODE)  # with their own disks
    allow_recovery(site)


@case("unknown_quorum", combined=False, auto_join=True)
def the_only_controller_loses_its_metadata(site):
    node_id = last_controller(site)
    copy = site.log_directory(1) / "metadata.copy"
    site.wait_until(copy.exists, "a copy of the metadata")
    site.kill(node_id)
    shutil.rmtree(metadata(site, node_id))
    site.start(node_id)
    allow_recovery(site)


@case("clock_unconfirmed", brokers=1, replication_factor=1)
def the_stored_time_is_damaged(site):
    site.stop(1)
    (metadata(site, 1) / "clock.state").write_bytes(b"damaged")
    site.start(1)
