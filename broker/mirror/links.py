"""Serves the administrators' requests that create, list, change, pause, resume and delete links.

A copy is *stopped* after an error that no retry can fix. A *trial* is a dry run.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from broker.mirror.calls import AdminCall
from broker.mirror.context import MirrorContext
from broker.mirror.definition import changed_link, describe_link, new_link
from broker.mirror.long_calls import as_long_running_action
from broker.mirror.source import Source, SourceError
from broker.mirror.switches.failover import LEADER_WAIT_MS_MAX, open_transaction_fault
from broker.mirror.switches.late_writes import query_link_promotion
from broker.mirror.switches.reversal import UNFINISHED_REVERSAL_REASON
from broker.mirror.switches.tails import LogEndStateReader, fault_sentences
from broker.mirror.syncing.hidden import is_ottla
from broker.mirror.syncing.preview import preview_link
from broker.mirror.syncing.rights import copy_denials_to_aside_name
from broker.mirror.syncing.topics import mirroring_topics, plan_mirrored_topics
from controller.decisions.mirror_commands import check_link, delete_link
from controller.generated import metadata_pb2 as pb
from controller.metadata.mirror_state import MirroredTopic, MirrorLink, MirrorState
from ottla.client.administration import mirror
from ottla.client.connections.cluster import Cluster
from ottla.core.configs.config_spec import shown
from ottla.core.errors import ErrorCode, OttlaError, ProtocolError
from ottla.core.health.problems import named
from ottla.protocol.calls.mirror import (
    PROMOTED,
    Action,
    Link,
    LinkPlan,
    LinkRequest,
    Selection,
    stopped_name,
)

ATTEMPTS_MAX: Final = 5
NOTES_MAX: Final = 20
METADATA_CATCH_UP_MS: Final = 10_000
"""The longest wait for this broker's metadata to catch up with the controller."""


class LinkAdminHandlers:
    """Serves the actions on links, on any broker.

    Only a new link, address, credential or pattern needs a call to the source.

    `tails` reads the ends of local logs from their leaders, and can abort their open transactions.
    """

    def __init__(self, context: MirrorContext, tails: LogEndStateReader) -> None:
        self._context = context
        self._tails = tails
        context.actions[Action.LIST] = self._list
        context.actions[Action.CREATE] = as_long_running_action(self._create, LinkRequest)
        context.actions[Action.UPDATE] = as_long_running_action(self._update, LinkRequest)
        context.actions[Action.UPDATE_LOGIN] = context.actions[Action.UPDATE]
        context.actions[Action.PAUSE] = self._pause
        context.actions[Action.RESUME] = as_long_running_action(self._resume, Selection)
        context.actions[Action.DELETE] = self._delete

    async def _create(self, call: AdminCall) -> LinkPlan:
        link = new_link(call.arguments(LinkRequest))
        check_link(self._context.state, link)
        plan = await self._plan(link)
        if not call.is_trial:
            link = replace(link, source_cluster_id=plan.link.source_cluster_id)
            generation = await self._initial_link_generation(link, plan.topics)
            await self._context.admin.put_link(replace(link, generation=generation))
        return plan

    async def _initial_link_generation(self, link: MirrorLink, topics: Sequence[str]) -> int:
        """Return the generation of a new link, which is usually 0.

        The generation counts how often the direction between two clusters was reversed. The source
        may be a promoted standby of this cluster, as when this cluster was rebuilt after a
        failover. The new link then amounts to a reversal, and gets the next generation after the
        source's link.
        """
        with contextlib.suppress(SourceError), contextlib.closing(Source(link)) as source:
            if len(topics) > 0 and await source.call(is_ottla, topics):
                source_promotion = await source.call(query_link_promotion, link.name)
                if (
                    source_promotion.is_complete
                    and source_promotion.link.source_cluster_id == self._context.cluster_id
                ):
                    return source_promotion.generation + 1
        return 0

    async def _list(self, call: AdminCall) -> list[Link]:
        return [describe_link(link) for _, link in sorted(self._context.state.mirror_links.items())]

    async def _update(self, call: AdminCall) -> LinkPlan:
        request = call.arguments(LinkRequest)
        stored = self._context.link(request.name)
        link = changed_link(stored, request)
        plan = LinkPlan(link=describe_link(link))
        if any(
            getattr(link, name) != getattr(stored, name)
            for name in ("bootstrap", "security", "topics", "excluded_topics", "syncs_schemas")
        ):
            plan = await self._plan(link)
        changed = await self._change_link(
            call, link.name, lambda current: changed_link(current, request)
        )
        return replace(plan, link=changed)

    async def _pause(self, call: AdminCall) -> Link:
        name = call.arguments(Selection).name
        return await self._change_link(call, name, lambda link: replace(link, is_paused=True))

    async def _resume(self, call: AdminCall) -> Link:
        """Resume the link and the named stopped topics, or replace those topics with new copies."""
        selection = call.arguments(Selection)
        name = selection.name
        if self._context.link(name).security.lacks_secret:
            raise ProtocolError(
                ErrorCode.INVALID_REQUEST,
                f"the mirror '{name}' has lost its password or key in a recovery: give it again "
                f"with 'ottla mirror update {name}' and --from-password-file or --from-config",
            )
        stopped = dict(self._stopped_topics(name, selection.topics))
        if selection.copies_anew:
            if not stopped or stopped.keys() != {*selection.topics}:
                raise ProtocolError(
                    ErrorCode.INVALID_REQUEST,
                    "only stopped topics are copied anew: name them with --topic",
                )
            await self._replace_stopped_copies(self._context.link(name), stopped, call.is_trial)
        elif unchecked := [
            topic for topic, copy in stopped.items() if copy.reason == UNFINISHED_REVERSAL_REASON
        ]:
            # The local log may have records that the source never had. If the source has deleted
            # those offsets, the copier's comparison would not detect these records.
            raise ProtocolError(
                ErrorCode.INVALID_REQUEST,
                f"topic '{unchecked[0]}' cannot resume: its reversal has not ended; repeat "
                f"'ottla mirror reverse {name}'",
            )
        elif stopped and not call.is_trial:
            resumed = [
                replace(copy, state=MirrorState.MIRRORING, reason="") for copy in stopped.values()
            ]
            await self._context.admin.change_topics(resumed)
        return await self._change_link(call, name, lambda link: replace(link, is_paused=False))

    async def _delete(self, call: AdminCall) -> Link:
        link = self._context.link(call.arguments(Selection).name)
        if call.is_trial:
            # This runs the controller's checks, and stores nothing.
            delete_link(self._context.state, pb.DeleteMirrorLink(name=link.name))
        else:
            await self._context.admin.delete_link(link.name)
        return describe_link(link)

    async def _change_link(
        self, call: AdminCall, name: str, change: Callable[[MirrorLink], MirrorLink]
    ) -> Link:
        """Apply `change` to the stored link, and retry after a concurrent change.

        The runner stores notes in the link, so the revision may change at any time.
        """
        for attempt in range(1, ATTEMPTS_MAX + 1):
            link = change(self._context.link(name))
            try:
                if not call.is_trial:
                    await self._context.admin.put_link(link)
                break
            except ProtocolError as error:
                if error.code is not ErrorCode.INVALID_UPDATE_VERSION or attempt == ATTEMPTS_MAX:
                    raise
            await self._context.controller.catch_up.wait(METADATA_CATCH_UP_MS)
        return describe_link(link)

    def _topics(self, link_name: str) -> dict[str, MirroredTopic]:
        state = self._context.state
        return {state.topics[copy.topic_id].name: copy for copy in state.topics_of_link(link_name)}

    def _stopped_topics(
        self, link_name: str, names: Sequence[str]
    ) -> Iterator[tuple[str, MirroredTopic]]:
        """Yield the stopped topics among `names`.

        A topic that is already mirrored is no error, so that the call can be repeated.
        """
        topics = self._topics(link_name)
        for name in dict.fromkeys(names):
            state = topics[name].state if name in topics else None
            if state is MirrorState.STOPPED:
                yield name, topics[name]
            elif state is not MirrorState.MIRRORING:
                raise ProtocolError(
                    ErrorCode.INVALID_REQUEST,
                    f"the mirror '{link_name}' has no stopped topic '{shown(name)}': 'ottla mirror "
                    f"status {link_name}' shows its topics",
                )

    async def _replace_stopped_copies(
        self, link: MirrorLink, stopped: Mapping[str, MirroredTopic], is_trial: bool
    ) -> None:
        """Replace stopped copies with new ones.

        The stopped copies are renamed and kept, because they may be the only place that still has
        their records.
        """
        with _translate_source_errors(), contextlib.closing(Source(link)) as source:
            planned = await plan_mirrored_topics(self._context, link, source, [*stopped])
        if is_trial:
            return
        # An open transaction would block the readers of the former copy for ever.
        _, faults = await self._tails.wait(
            link.name,
            stopped,
            open_transaction_fault,
            LEADER_WAIT_MS_MAX,
            aborting=stopped.values(),
        )
        if faults:
            raise ProtocolError(ErrorCode.INVALID_REQUEST, "; ".join(fault_sentences(faults)))
        for mirror_topic in planned:
            topic_id = stopped[mirror_topic.name].topic_id
            aside_name = stopped_name(mirror_topic.name, topic_id)
            await copy_denials_to_aside_name(self._context, mirror_topic.name, aside_name)
            new = replace(mirror_topic, replaces=topic_id, aside_name=aside_name)
            if refused := await self._context.admin.create_topics(link.name, [new]):
                raise refused[mirror_topic.name]

    async def _plan(self, link: MirrorLink) -> LinkPlan:
        """Read the source, and return which topics the link would copy. Nothing is stored."""
        with _translate_source_errors():
            preview = await preview_link(self._context, link)
            link = replace(link, source_cluster_id=preview.cluster_id)
            if not link.revision:
                check_link(self._context.state, link)
            await _check_no_cycle(link, self._context.state.topic_ids.keys() & preview.skipped)
        skipped = [
            f"Topic '{name}' is left out: {why}, or exclude it."
            for name, why in preview.skipped.items()
        ]
        if len(skipped) > NOTES_MAX:
            skipped[NOTES_MAX:] = [f"{len(skipped) - NOTES_MAX} more topics are left out."]
        notes = [*skipped, *preview.notes]
        copied_topics = mirroring_topics(self._context, link.name).keys() - {
            self._context.schemas_topic
        }
        if names := sorted(name for name in copied_topics if not link.selects_topic(name)):
            notes.append(
                f"The patterns omit {named('topic', names)} that the link copies already. To end "
                "a copy, promote or delete it."
            )
        return LinkPlan(link=describe_link(link), topics=tuple(preview.topics), notes=tuple(notes))


@contextlib.contextmanager
def _translate_source_errors() -> Iterator[None]:
    """Convert a SourceError to INVALID_CONFIG.

    A client would retry on the source's error code, or mistake it for this cluster's.
    """
    try:
        yield
    except SourceError as error:
        raise ProtocolError(ErrorCode.INVALID_CONFIG, error.message) from None


async def _check_no_cycle(link: MirrorLink, taken: set[str]) -> None:
    """Raise INVALID_REQUEST if the link would close a cycle of mirrors.

    `taken` are the selected topics that already exist in this cluster. In a cycle of any length,
    one of them is itself a mirrored topic at the source.
    """
    with contextlib.closing(Source(link)) as source:
        if taken and (returning := sorted(taken & await source.call(_source_mirrored_topics))):
            raise ProtocolError(
                ErrorCode.INVALID_REQUEST,
                f"the source only mirrors {named('topic', returning)} that this cluster has too, "
                "which would close a cycle: use --exclude-topic, or promote the source's mirror "
                "and run 'ottla mirror reverse'",
            )


def _source_mirrored_topics(cluster: Cluster) -> set[str]:
    """Return the source's read-only topics.

    The set is empty if the source is Kafka, or if the link's user lacks Describe on the cluster.
    """
    try:
        statuses = [mirror.status(cluster, link.name, ()) for link in mirror.links(cluster)]
    except OttlaError:
        return set()
    return {topic.name for status in statuses for topic in status.topics if topic.state != PROMOTED}
