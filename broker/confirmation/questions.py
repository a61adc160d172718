"""Builds and decodes one broker's report on the role of another (proto/links.proto).

A broker that cannot reach a controller asks the other brokers whether it has been replaced. Each
*report* states whether the asking broker is fenced. If the responder has newer metadata, the report
also lists the partitions that the asking broker leads.
"""

from __future__ import annotations

from dataclasses import replace

from broker.confirmation.verdict import PeerReport
from broker.control.metadata_cache import MetadataCache
from broker.generated.links_pb2 import RoleQuestion, RoleReport
from controller.metadata.staging import RECORDS_PER_STEP
from controller.metadata.state import PartitionMetadata
from storage.process.slicing import Steps, run_one_step_per_loop_turn, steps_for_each


async def respond(metadata: MetadataCache, payload: bytes) -> bytes:
    report = await run_one_step_per_loop_turn(
        _build_report(metadata, RoleQuestion.FromString(payload))
    )
    return report.SerializeToString()


def _build_report(metadata: MetadataCache, question: RoleQuestion) -> Steps[RoleReport]:
    requester = metadata.state.brokers.get(question.broker_id)
    is_live = (
        requester is not None
        and requester.broker_epoch == question.broker_epoch
        and not requester.fenced
    )
    report = RoleReport(offset=metadata.offset, is_fenced=not is_live)

    def add_if_led(partition: PartitionMetadata) -> None:
        if partition.leader_id == question.broker_id:
            report.led.add(
                topic_id=partition.topic_id,
                index=partition.index,
                leader_epoch=partition.leader_epoch,
            )

    if is_live and report.offset > question.known_offset:
        yield from steps_for_each([*metadata.state.partitions()], add_if_led, RECORDS_PER_STEP)
    return report


def decode_report(payload: bytes, before: PeerReport | None) -> PeerReport | None:
    """Decode another broker's report. Returns None if that broker has no metadata.

    `before` is that broker's previous report.
    """
    message = RoleReport.FromString(payload)
    if not message.offset:
        return None
    if before is not None and before.offset == message.offset:
        return replace(before, is_fenced=message.is_fenced)
    leader_epochs = {(led.topic_id, led.index): led.leader_epoch for led in message.led}
    return PeerReport(message.offset, message.is_fenced, leader_epochs)
