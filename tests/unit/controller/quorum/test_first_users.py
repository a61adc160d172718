from __future__ import annotations

import asyncio
import contextlib

import pytest

from controller.generated import metadata_pb2 as pb
from controller.image import MetadataImage
from controller.metadata.state import ClusterCreated, ScramCredentialChanged
from controller.quorum.bootstrap import format_initial_voter, format_joining_voter, read_mark
from controller.quorum.first_users import (
    new_user_credentials,
    read_first_users,
    remove_once_cluster_exists,
    write_first_users,
)
from controller.state_machine import CommandApplied
from ottla.core.errors import ConfigError
from ottla.core.security.scram import ScramCredential, ScramMechanism, salted_password
from storage.vfs import OpenMode, read_file
from tests.support.storage.memory_vfs import MemoryVfs, SimulatedCrash
from tests.support.waiting import SECONDS_MAX

FILE = "/q/first.users"


def admin() -> list[pb.ScramCredentialRecord]:
    return new_user_credentials("admin", "secret")


def test_a_user_has_a_credential_for_each_mechanism() -> None:
    credentials = {one.mechanism: one for one in admin()}
    assert set(credentials) == set(ScramMechanism)
    for mechanism in ScramMechanism:
        one = credentials[mechanism]
        salted = salted_password(mechanism, "secret", one.salt, one.iterations)
        expected = ScramCredential.from_salted_password(mechanism, salted, one.salt, 4096)
        assert (one.user, one.stored_key) == ("admin", expected.stored_key)
        assert one.server_key == expected.server_key


@pytest.mark.parametrize("name", ["", "u" * 256])
def test_a_wrong_name_is_refused_before_anything_is_written(name: str) -> None:
    with pytest.raises(ConfigError, match="1 to 255 characters"):
        new_user_credentials(name, "secret")


def test_formatting_stores_the_users_without_their_password() -> None:
    vfs, users = MemoryVfs(), admin()
    format_initial_voter("/q", "cluster", 1, [1], users, vfs=vfs)
    assert read_first_users("/q", vfs) == users
    assert b"secret" not in read_file(vfs, FILE)


@pytest.mark.parametrize("operations", range(25))
def test_formatting_can_be_repeated_after_a_crash(operations: int) -> None:
    vfs, users = MemoryVfs(operations), admin()
    vfs.mkdirs("/q")
    vfs.fsync_dir("/")
    vfs.crash_after(operations)
    with contextlib.suppress(SimulatedCrash):
        format_initial_voter("/q", "cluster", 1, [1], users, vfs=vfs)
    vfs.power_cut()
    if read_mark("/q", vfs) is None:
        users = admin()  # with other salts
        format_initial_voter("/q", "cluster", 1, [1], users, vfs=vfs)
    assert read_first_users("/q", vfs) == users


def test_users_of_an_interrupted_attempt_do_not_come_back() -> None:
    for format_again in (
        lambda vfs: format_initial_voter("/q", "cluster", 1, [1], vfs=vfs),
        lambda vfs: format_joining_voter("/q", "cluster", 1, vfs=vfs),
    ):
        vfs = MemoryVfs()
        vfs.mkdirs("/q")
        write_first_users("/q", admin(), vfs)
        format_again(vfs)
        assert read_first_users("/q", vfs) == []


def test_a_damaged_or_newer_file_is_refused() -> None:
    vfs = MemoryVfs()
    vfs.mkdirs("/q")
    write_first_users("/q", admin(), vfs)
    content = read_file(vfs, FILE)
    for damaged, message in (
        (content[:-20], "cannot be read"),
        (content.replace(b"user=", b"user=A", 1), "cannot be read"),
        (b"", "cannot be read"),
        (content.replace(b"version=1", b"version=2"), "newer"),
    ):
        vfs.unlink(FILE)
        vfs.open(FILE, OpenMode.CREATE_NEW).write(damaged)
        with pytest.raises(ConfigError, match=message):
            read_first_users("/q", vfs)


@pytest.mark.parametrize("created_with_user", [True, False])
def test_the_file_is_removed_once_the_cluster_exists(
    created_with_user: bool, caplog: pytest.LogCaptureFixture
) -> None:
    async def test() -> None:
        vfs, image = MemoryVfs(), MetadataImage()
        vfs.mkdirs("/q")
        write_first_users("/q", admin(), vfs)
        removal = asyncio.ensure_future(remove_once_cluster_exists("/q", image, vfs))
        for _ in range(5):
            await asyncio.sleep(0)
        assert vfs.exists(FILE)
        credential = ScramCredential(b"salt", b"stored", b"server", 4096)
        user = ScramCredentialChanged("admin", ScramMechanism.SCRAM_SHA_256, credential)
        image.receive(
            CommandApplied(1, (ClusterCreated("c"), *([user] if created_with_user else [])))
        )
        await asyncio.wait_for(removal, SECONDS_MAX)
        assert not vfs.exists(FILE)

    asyncio.run(test())
    assert ("the cluster has no user admin" in caplog.text) is not created_with_user
