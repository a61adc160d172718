"""Storage errors that callers must be able to tell apart.

`NewerFormat` makes the node refuse to start. Clients receive the others as KAFKA_STORAGE_ERROR.
"""

from __future__ import annotations

import errno

from ottla.core.errors import ConfigError, ErrorCode, ProtocolError

DISK_FULL_ERRNOS = frozenset({errno.ENOSPC, errno.EDQUOT})
OUT_OF_DESCRIPTORS_ERRNOS = frozenset({errno.EMFILE, errno.ENFILE})
"""The errors for too many open files. The disk is fine, nothing was changed, and a retry may
succeed.
"""


def is_resource_shortage(error: OSError) -> bool:
    """Whether descriptors or the kernel's memory ran out, which says nothing about the disk.

    Callers retry after a shortage. ENOMEM is therefore a shortage only if the error has a file
    name. That excludes a failed sync, which must never be retried.
    """
    return error.errno in OUT_OF_DESCRIPTORS_ERRNOS or (
        error.errno == errno.ENOMEM and bool(error.filename)
    )


class NewerFormat(ConfigError):
    """A newer release wrote the file. That is not damage, so the caller must change nothing."""

    def __init__(self, path: str, found: int | str, known: int | str) -> None:
        super().__init__(
            f"{path} has format version {found}, but this release of Ottla reads only up to "
            f"{known}: a newer release wrote it; start this node with that release"
        )


class DiskFull(ProtocolError):
    """The disk is full. Nothing was changed, and a retry succeeds once there is room."""

    def __init__(self, message: str) -> None:
        super().__init__(ErrorCode.KAFKA_STORAGE_ERROR, message)


class OutOfDescriptors(ProtocolError):
    """A log cannot be opened for lack of descriptors. It lost nothing, and a retry may succeed."""

    def __init__(self, message: str) -> None:
        super().__init__(ErrorCode.KAFKA_STORAGE_ERROR, message)


class LogDamaged(ProtocolError):
    """Records that were synced are missing: the replica must be copied from its leader again."""

    def __init__(self, message: str) -> None:
        super().__init__(ErrorCode.KAFKA_STORAGE_ERROR, message)


class LogFolderMissing(ProtocolError):
    """A log that must not begin empty has no folder. Nothing was created."""

    def __init__(self, message: str) -> None:
        super().__init__(ErrorCode.KAFKA_STORAGE_ERROR, message)


class DamagedBatch(OSError):
    """A read returned bytes that differ from what was written.

    The log is notified, and examines those bytes for damage.
    """
