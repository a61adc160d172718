"""Removes deleted topics and delegation tokens from the metadata when their time is over.

The active controller compares the deadlines with the cluster's time, which the controllers derive
from their wall clocks (timekeeper.py). A deleted topic can be undeleted until it is *purged*.
Brokers keep its folders until the metadata says that the topic is purged.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Final

from controller.active.active_controller import PROPOSAL_TIMEOUT_MS, ActiveController
from controller.decisions.deletion_commands import expired_topics
from controller.generated import metadata_pb2 as pb
from controller.image import MetadataImage
from controller.quorum.metadata_log import ProposalOutcomeUnknown
from ottla.core.clock import Clock, expiry_timestamp_ms
from ottla.core.errors import ProtocolError

logger = logging.getLogger(__name__)

EXPIRY_CHECK_INTERVAL_MS: Final = 1_000


async def purge_expired_topics(
    active: ActiveController,
    image: MetadataImage,
    propose: Callable[[pb.Command, int], Awaitable[pb.Result]],
    clock: Clock,
) -> None:
    """Purge the deleted topics that can no longer be undeleted, until cancelled.

    `propose` receives a command and its time limit.
    """
    while True:
        while not image.state.deleted_partitions:
            await image.changed.wait()
        await asyncio.sleep(EXPIRY_CHECK_INTERVAL_MS / 1000)
        timestamp_ms = expiry_timestamp_ms(clock)
        expired = expired_topics(image.state, timestamp_ms)
        if active.controller_epoch is None or not expired:
            continue
        command = pb.Command(
            controller_epoch=active.controller_epoch,
            purge_expired_topics=pb.PurgeExpiredTopics(timestamp_ms=timestamp_ms),
        )
        try:
            await propose(command, PROPOSAL_TIMEOUT_MS)
        except (ProtocolError, ProposalOutcomeUnknown) as error:
            logger.info("deleted topics are purged later: %s", error)
            continue
        for topic in expired:
            logger.info("purged the deleted topic %s: ottla.topic.undelete.ms is over", topic.name)


async def remove_expired_tokens(
    active: ActiveController,
    image: MetadataImage,
    propose: Callable[[pb.Command, int], Awaitable[pb.Result]],
    clock: Clock,
    interval_ms: int,
) -> None:
    """Remove expired delegation tokens from the metadata at regular intervals, until cancelled.

    An expired token is useless even before it is removed, because brokers compare its expiry with
    their clocks. Only the active controller removes tokens. `propose` receives a command and its
    time limit.
    """
    while True:
        await asyncio.sleep(interval_ms / 1000)
        now_ms = expiry_timestamp_ms(clock)
        expired = sum(token.expired(now_ms) for token in image.state.delegation_tokens.values())
        if active.controller_epoch is None or not expired:
            continue
        command = pb.Command(
            controller_epoch=active.controller_epoch,
            remove_expired_tokens=pb.RemoveExpiredTokens(timestamp_ms=now_ms),
        )
        try:
            await propose(command, PROPOSAL_TIMEOUT_MS)
            logger.info("removed %d expired delegation tokens", expired)
        except (ProtocolError, ProposalOutcomeUnknown) as error:
            logger.info("expired delegation tokens are removed later: %s", error)
