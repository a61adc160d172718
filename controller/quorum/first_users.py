"""Stores the SCRAM users with which a new cluster begins, so that somebody can log in to it.

Formatting stores their credentials in the metadata folder of a controller. The first active
controller creates the cluster with the users in its own folder. The files of the other controllers
have no effect. The steps are:

    format_initial_voter  writes `first.users`, then `voter.mark`
    ActivateController    creates the cluster and its users in one command
    the cluster exists    each controller removes its `first.users`

If a crash comes before `voter.mark`, the folder is not formatted, and the next attempt replaces
`first.users`. If a crash comes before the removal, the next start removes the file.

The file is text: `version=1`, a line `user=` for each credential with its ScramCredentialRecord in
Base64, and the CRC-32C of these lines. It contains no password, and only its owner can read it.

`voter.mark` is the file that identifies a formatted metadata folder.
"""

from __future__ import annotations

import asyncio
import base64
import logging
from collections.abc import Callable, Sequence
from typing import Final, TypeAlias

import crc32c
from google.protobuf.message import DecodeError as ProtobufError

from controller.decisions.user_commands import ITERATIONS_MIN, NAME_CHARACTERS_MAX
from controller.generated import metadata_pb2 as pb
from controller.image import MetadataImage
from controller.metadata.codec import scram_credential_message
from controller.quorum.raft_log_format import refuse_newer_mark
from ottla.core.errors import ConfigError
from ottla.core.security.scram import ScramCredential, ScramMechanism, new_salt, salted_password
from storage.vfs import Vfs, read_file, replace_file

logger = logging.getLogger(__name__)

FILE_NAME: Final = "first.users"
VERSION: Final = 1

FirstUsersLoader: TypeAlias = Callable[[], Sequence[pb.ScramCredentialRecord]]
"""Returns the users of a new cluster. It may read files, and raise ConfigError."""


def new_user_credentials(name: str, password: str) -> list[pb.ScramCredentialRecord]:
    """Return the credentials of a user, one for each mechanism. Raises ConfigError for a wrong
    name.
    """
    if not 1 <= len(name) <= NAME_CHARACTERS_MAX:
        raise ConfigError(f"the name of a user must have 1 to {NAME_CHARACTERS_MAX} characters")
    records = []
    for mechanism in ScramMechanism:
        salt = new_salt()
        salted = salted_password(mechanism, password, salt, ITERATIONS_MIN)
        credential = ScramCredential.from_salted_password(mechanism, salted, salt, ITERATIONS_MIN)
        records.append(scram_credential_message(name, mechanism, credential))
    return records


def write_first_users(directory: str, users: Sequence[pb.ScramCredentialRecord], vfs: Vfs) -> None:
    """Replace the file of an earlier attempt, or remove it if there are no users."""
    if not users:
        _remove_file(directory, vfs)
        return
    lines = [b"version=%d\n" % VERSION]
    lines += [b"user=%s\n" % base64.b64encode(user.SerializeToString()) for user in users]
    text = b"".join(lines)
    replace_file(vfs, f"{directory}/{FILE_NAME}", text + b"crc32c=%08x\n" % crc32c.crc32c(text))


def read_first_users(directory: str, vfs: Vfs) -> list[pb.ScramCredentialRecord]:
    """Read the credentials of the first users. Returns an empty list if there is no file.

    Raises ConfigError if the file is damaged or a newer release wrote it.
    """
    path = f"{directory}/{FILE_NAME}"
    if not vfs.exists(path):
        return []
    content = read_file(vfs, path)
    refuse_newer_mark(path, content, VERSION)
    text, _, checksum = content.rpartition(b"crc32c=")
    try:
        if int(checksum, 16) != crc32c.crc32c(text):
            raise ValueError("it fails its checksum")
        return [
            pb.ScramCredentialRecord.FromString(base64.b64decode(line.removeprefix(b"user=")))
            for line in text.splitlines()[1:]
        ]
    except (ValueError, ProtobufError) as error:
        raise ConfigError(
            f"{path} cannot be read ({error}): if the cluster is new, empty the folder and format "
            "it again; else remove the file"
        ) from None


async def remove_once_cluster_exists(directory: str, image: MetadataImage, vfs: Vfs) -> None:
    """Remove the file as soon as the cluster exists."""
    users = {credential.user for credential in read_first_users(directory, vfs)}
    while not image.state.cluster_id:
        await image.changed.wait()
    missing = users - {user for user, _ in image.state.scram_credentials}
    if missing:
        logger.warning(
            "the cluster has no user %s: the controller that created it was prepared without "
            "--add-user",
            ", ".join(sorted(missing)),
        )
    try:
        await asyncio.to_thread(_remove_file, directory, vfs)
    except OSError as error:
        logger.warning(
            "cannot remove %s/%s (%s); it has no effect, so remove it yourself",
            directory,
            FILE_NAME,
            error.strerror or error,
        )


def _remove_file(directory: str, vfs: Vfs) -> None:
    for name in (f"{FILE_NAME}.tmp", FILE_NAME):  # a crash can leave the temporary file
        if vfs.exists(f"{directory}/{name}"):
            vfs.unlink(f"{directory}/{name}")
