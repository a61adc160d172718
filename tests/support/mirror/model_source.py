"""A source in memory that responds like Kafka, and a broker that copies it on virtual time."""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import replace
from itertools import count
from types import SimpleNamespace

from broker.mirror.copying.copier import Copier
from broker.mirror.source import SourceError, SourceTopics
from controller.metadata.mirror_state import MirroredTopic, MirrorLink, MirrorState
from controller.metadata.state import TOPIC, ConfigsChanged, PartitionsChanged
from ottla.client.model import PartitionDescription, TopicDescription
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.fetch_response import (
    EpochEndOffset,
    FetchableTopicResponse,
    FetchResponse,
    PartitionData,
)
from ottla.record.batch import iter_headers, iter_records, patch_offset_and_epoch, read_header
from ottla.record.build import build_batch
from ottla.record.control import end_transaction_batch
from tests.support.broker.partitions import TOPIC_ID
from tests.support.broker.replica_manager import partition, running, topic
from tests.support.kafka.api_versions import served_by
from tests.support.storage.memory_vfs import MemoryVfs

SOURCE_ID = b"s" * 16
OLD_MS = 1_000_000_000_000
_values = count()


def records_of(data, start=0):
    found = (one for at, header in iter_headers(data) for one in iter_records(data, at, header))
    return [one for one in found if one.offset >= start]


class ModelLog:
    def __init__(self, start=0):
        self.start = self.end = start
        self.batches: dict[int, bytes] = {}
        """By the offset after each."""
        self.epoch_starts = [0]
        self.leader_id = 1
        self.high_watermark = None
        self.error = 0
        self.silent_offsets = range(0)
        self.deleted_below = None
        """If set, Fetch reports this start, like an Ottla log that has lost its first segments."""

    @property
    def leader_epoch(self):
        return len(self.epoch_starts) - 1

    def write(self, records=1, *, size=0, **fields):
        values = [(b"%d" % next(_values)).ljust(size) for _ in range(records)]
        self.add(build_batch([(b"key", one, (), OLD_MS) for one in values], **fields))

    def begin(self, producer_id):
        self.write(producer_id=producer_id, producer_epoch=0, base_sequence=0, transactional=True)

    def finish(self, producer_id, *, is_commit):
        at_ms = OLD_MS + next(_values)
        self.add(end_transaction_batch(producer_id, 0, 0, is_commit=is_commit, timestamp_ms=at_ms))

    def add(self, batch):
        patch_offset_and_epoch(batch, 0, base_offset=self.end, leader_epoch=self.leader_epoch)
        self.end = read_header(batch).next_offset
        self.batches[self.end] = bytes(batch)

    def remove(self, start, end):
        self.batches = {at: one for at, one in self.batches.items() if not start < at <= end}

    def truncate(self, end):
        self.remove(end, self.end)
        self.end, self.epoch_starts = end, [min(one, end) for one in self.epoch_starts]

    def elect(self):
        self.epoch_starts.append(self.end)
        self.leader_id = 3 - self.leader_id

    def epoch_end(self, leader_epoch):
        return [*self.epoch_starts, self.end][leader_epoch + 1]

    def records(self):
        return records_of(b"".join(self.batches.values()), self.start)

    def respond(self, asked, bytes_max, is_first):
        end = self.end if self.high_watermark is None else self.high_watermark
        data, offset = PartitionData(asked.partition, 0, end, -1, self.start), asked.fetch_offset
        if self.deleted_below is not None:
            data.log_start_offset = self.deleted_below
        epoch_end = self.epoch_end(asked.last_fetched_epoch)
        if self.error or asked.current_leader_epoch not in (-1, self.leader_epoch):
            return PartitionData(asked.partition, self.error or ErrorCode.FENCED_LEADER_EPOCH, -1)
        if asked.last_fetched_epoch >= 0 and epoch_end < offset:
            data.diverging_epoch = EpochEndOffset(asked.last_fetched_epoch, epoch_end)
        elif not self.start <= offset <= self.end:
            return PartitionData(asked.partition, ErrorCode.OFFSET_OUT_OF_RANGE, -1)
        elif offset not in self.silent_offsets:
            found = [one for at, one in self.batches.items() if offset < at <= end]
            size = max(0, min(bytes_max, asked.partition_max_bytes))
            data.records = b"".join(found)[
                : max(size, len(found[0])) if found and is_first else size
            ]
        return data


class ModelSource:
    """Stands for `Source`, its cluster and its connections. It has one topic."""

    def __init__(self, logs):
        self.logs = logs
        self.topic_id = SOURCE_ID
        self.is_down = False
        self.bytes_max = 1 << 30
        self.requests = []
        self.sessions = {}
        """By id: the full request, its response, and the epochs to come."""
        self.sessions_max = 10
        self.response_bytes = 1 << 30
        self.versions = served_by("4.4")
        self.epoch_lag = 0
        """By how much the metadata's leader epochs are too low."""
        self.tiered_read_ms = 0
        """If set, only one partition gets records, and only if the request waits so long."""
        self._wait_ms = 0

    def fits(self, link):
        return True

    def close(self):
        pass

    async def topics(self, names):
        self._check_up()
        partitions = tuple(
            PartitionDescription(
                index, log.leader_id, log.leader_epoch - self.epoch_lag, (), (), ()
            )
            for index, log in enumerate(self.logs)
        )
        found = TopicDescription("topic", self.topic_id, False, partitions)
        return SourceTopics("source", {"topic": found})

    async def call(self, function, *arguments):
        result = function(self, *arguments)
        await asyncio.sleep((self._wait_ms + 20) / 1000)
        return result

    def connection(self, broker_id):
        self._check_up()
        return self

    def fencing_epoch(self, leader_epoch):
        return leader_epoch if self.serves(ApiKey.METADATA, 9) else -1

    def serves(self, key, version):
        return version <= self.versions[key]

    def send(self, key, request, version):
        request.encode(version or min(self.versions[key], 12))
        self.requests.append(request)
        return request

    def receive(self, request, response_type):
        if request.session_epoch > 0:
            return self._respond_in_session(request)
        self.sessions.pop(request.session_id, None)
        response = self._respond(request)
        if request.session_epoch == 0 and len(self.sessions) < self.sessions_max:
            response.session_id = len(self.requests)
            self.sessions[response.session_id] = request, response, count(1)
        return response

    def _respond_in_session(self, request):
        if request.session_id not in self.sessions:
            return FetchResponse(error_code=ErrorCode.FETCH_SESSION_ID_NOT_FOUND)
        full, before, epochs = self.sessions[request.session_id]
        assert request.session_epoch == next(epochs)
        full.max_wait_ms = request.max_wait_ms
        response = self._respond(full)
        return FetchResponse() if response.responses == before.responses else response

    def _respond(self, request):
        (asked,), size, found = request.topics, 0, []
        for one in asked.partitions:
            left = min(request.max_bytes, self.bytes_max) - size
            found.append(self.logs[one.partition].respond(one, left, not size))
            if self.tiered_read_ms and (size or request.max_wait_ms < self.tiered_read_ms):
                found[-1].records = b""
            size += len(found[-1].records or b"")
        if asked.topic_id != self.topic_id:
            found = [
                PartitionData(one.partition_index, ErrorCode.UNKNOWN_TOPIC_ID) for one in found
            ]
        is_due = size >= request.min_bytes or any(one.error_code for one in found)
        self._wait_ms = 0 if is_due else request.max_wait_ms
        return FetchResponse(responses=[FetchableTopicResponse("", asked.topic_id, found)])

    def request(self, key, request, response_type):
        request.encode(self.versions[key])
        if key is ApiKey.OFFSET_FOR_LEADER_EPOCH:
            ends = [
                SimpleNamespace(
                    partition=one.partition,
                    error_code=0,
                    leader_epoch=one.leader_epoch,
                    end_offset=self.logs[one.partition].epoch_end(one.leader_epoch),
                )
                for one in request.topics[0].partitions
            ]
            return SimpleNamespace(topics=[SimpleNamespace(topic="topic", partitions=ends)])
        starts = [
            SimpleNamespace(partition_index=index, error_code=0, offset=log.start)
            for index, log in enumerate(self.logs)
        ]
        return SimpleNamespace(topics=[SimpleNamespace(name="topic", partitions=starts)])

    def _check_up(self):
        if self.is_down:
            raise SourceError(ErrorCode.NETWORK_EXCEPTION, "the source is unreachable")


class Target:
    """Stands for the copier's context and its controller."""

    def __init__(self, node, vfs, source):
        self.node, self.vfs, self.source, self.admin = node, vfs, source, self
        self.clock, self.metadata, self.replicas = node.clock, node.metadata, node.manager
        self.copier = Copier(self, lambda link: source)

    @property
    def state(self):
        return self.metadata.state

    @property
    def mirrored(self):
        return self.state.mirrored_topics[TOPIC_ID]

    async def change_topics(self, topics):
        (changed,) = topics
        if changed.revision == self.mirrored.revision:
            self.set_state(changed.state, changed.reason)

    def set_state(self, state=MirrorState.MIRRORING, reason=""):
        revision = self.mirrored.revision + 1
        self.node.tell(replace(self.mirrored, state=state, reason=reason, revision=revision))

    def set_link(self, **fields):
        self.node.tell(replace(self.state.mirror_links["link"], **fields))

    def partition(self, index=0):
        return self.replicas.partition("topic", index)

    def report(self, index=0):
        return next(one for one in self.copier.reports("link") if one.index == index)

    def records(self, index=0):
        log, found = self.partition(index).log, b""
        offset = log.log_start_offset
        while read := log.read(offset, 1 << 30, end_offset=log.log_end_offset):
            found += read.read()
            offset = [*iter_headers(found)][-1][1].next_offset
        return records_of(found, log.log_start_offset)

    def elect(self, leader=1, replicas=(1,)):
        epoch = self.partition().leader_epoch + 1
        changed = partition(leader=leader, epoch=epoch, replicas=replicas)
        self.node.tell(PartitionsChanged(TOPIC_ID, (changed,)))

    @contextlib.asynccontextmanager
    async def without_leader(self):
        """Afterwards partition 0 has a leader that knows only its log."""
        self.elect(None)
        await self.wait(1)
        yield
        self.elect()

    async def wait(self, seconds=3):
        for _ in range(round(seconds * 10)):
            self.clock.advance(100)
            await asyncio.sleep(0.1)

    def assert_equal(self, index=0):
        log, report = self.source.logs[index], self.report(index)
        assert (self.mirrored.reason, report.problem, report.is_verified) == ("", "", True)
        assert (report.start_offset, report.high_watermark) == (log.start, log.end)
        assert self.records(index) == log.records()


@contextlib.asynccontextmanager
async def mirroring(*logs, settings=None, **link):
    vfs = MemoryVfs()
    async with running(vfs) as node, asyncio.TaskGroup() as group:
        node.tell(
            MirrorLink("link", ("source:9092",), "source", **link),
            *topic(*(partition(index, replicas=(1,)) for index in range(len(logs)))),
            ConfigsChanged(TOPIC, "topic", settings or {}),
            MirroredTopic(
                TOPIC_ID, "link", SOURCE_ID, since_timestamp_ms=node.clock.timestamp_ms()
            ),
        )
        target = Target(node, vfs, ModelSource(logs))
        task = group.create_task(target.copier.run())
        yield target
        task.cancel()
