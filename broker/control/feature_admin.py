"""Changes the levels of features on behalf of this broker's clients."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence

from broker.control.admin import OWN_METADATA_MS
from broker.control.commands import Commands
from broker.control.metadata_cache import MetadataCache
from controller.features import FOLLOWING, IMPLIED, following_levels
from controller.generated import metadata_pb2 as pb
from controller.rules import RULES_FEATURE
from ottla.core.errors import ErrorCode, ProtocolError


class FeatureAdmin:
    """`update` returns once every live broker has applied the levels, or at the timeout."""

    def __init__(self, commands: Commands, cache: MetadataCache) -> None:
        self._commands = commands
        self._cache = cache

    async def update(
        self, wanted: Sequence[tuple[str, int, bool]], *, validate_only: bool, timeout_ms: int
    ) -> None:
        """Apply all changes, or none. Each is (name, level, whether it is a downgrade).

        ProtocolError INVALID_UPDATE_VERSION, INVALID_REQUEST, REQUEST_TIMED_OUT.
        """
        self._check_following({name: level for name, level, _ in wanted})
        command = pb.Command(
            update_features=pb.UpdateFeatures(
                updates=[
                    pb.FeatureUpdate(name=name, level=level, downgrade=downgrade)
                    for name, level, downgrade in wanted
                    if name not in FOLLOWING and (downgrade or IMPLIED.get(name) != level)
                ],
                validate_only=validate_only,
            )
        )
        answer = await self._commands.execute(
            command, timeout_ms, wait_for_brokers=not validate_only
        )
        if not validate_only:
            with contextlib.suppress(ProtocolError):
                await self._cache.wait_offset(answer.offset, OWN_METADATA_MS)

    def _check_following(self, wanted: dict[str, int]) -> None:
        """Reject a level of a following feature that does not fit metadata.version."""
        for name, level in following_levels({**self._cache.state.features, **wanted}).items():
            if wanted.get(name, level) != level:
                remedy = "" if level else ": run 'ottla upgrade finalize'"
                raise ProtocolError(
                    ErrorCode.INVALID_UPDATE_VERSION,
                    f"{name} cannot be set to {wanted[name]}. It is 0 below {RULES_FEATURE} 26 "
                    f"and {FOLLOWING[name]} from then on{remedy}",
                )
