"""The settings of the archive: the folder or bucket that stores backups and tiered records."""

from __future__ import annotations

from dataclasses import dataclass

from ottla.core.errors import ConfigError
from storage.process.setting_fields import NO_PREREQUISITE, setting
lazy from storage.archive.store import ArchiveError
lazy from storage.archive.urls import parse_url


@dataclass(frozen=True, slots=True)
class ArchiveSettings:
    """The archive's settings.

    The URL is validated on construction. A URL that contains a credential is thus rejected before a
    log line or an error message can print it.
    """

    url: str | None = setting(
        "ottla.archive.url",
        None,
        "The archive for backups and tiered storage, the same on every broker: a folder that "
        "exists, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX. Credentials "
        "come from the cloud's usual variables. Without a value: no archive.",
        needs=NO_PREREQUISITE,
    )
    lag_ms_max: int = setting(
        "ottla.archive.lag.max.ms",
        60_000,
        "How long an acknowledged record may wait until it is in the archive.",
        minimum=100,
        maximum=86_400_000,
    )
    cache_bytes: int = setting(
        "ottla.archive.cache.bytes",
        64 << 20,
        "How much memory a broker uses to cache records that it reads from the archive.",
        minimum=1 << 20,
    )
    backup_retention_ms: int = setting(
        "ottla.backup.retention.ms",
        7 * 86_400_000,
        "How long a restore point without a name is kept. Only the time in which the cluster runs "
        "counts. A lower value takes effect after ottla.archive.delete.delay.ms.",
        minimum=0,
    )
    delete_delay_ms: int = setting(
        "ottla.archive.delete.delay.ms",
        -1,
        "How long 'ottla backup undelete' can bring back an expired restore point or a retired "
        "cluster. -1 means one day, or ottla.backup.retention.ms if that is shorter.",
        minimum=-1,
    )

    def __post_init__(self) -> None:
        if not self.url:  # `${NAME:-}` in a compose file sets a variable to nothing
            object.__setattr__(self, "url", None)
            return
        try:
            parse_url(self.url)
        except ArchiveError as error:
            raise ConfigError(f"ottla.archive.url: {error}") from None
