from __future__ import annotations

import asyncio

import pytest

from broker.generated.shares_pb2 import DeadLetterBatch
from broker.replication.leader.record_deletion import delete_before
from broker.shares.delivery.settings import DeadLetterSettings
from broker.shares.state.interfaces import DeadLetterCause, SharePartitionKey
from controller.metadata.state import GROUP, ConfigsChanged
from ottla.core.configs.group_configs import DEAD_LETTER_COPY_RECORD_ENABLE, DEAD_LETTER_TOPIC_NAME
from ottla.core.errors import ProtocolError
from ottla.core.identifiers import topic_name_fault, uuid_text
from ottla.core.levels import Level
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.core.security.authorization import AccessRules
from ottla.dead_letters.failure import read_failure
from ottla.record.batch import Record, iter_headers, iter_records
from ottla.record.build import Headers, build_batch
from ottla.record.compression import Compression
from tests.support.in_loop import in_loop, turns
from tests.support.shares.share_brokers import ShareBroker, ShareBrokers, id_of, share_brokers
from tests.support.waiting import async_wait_until

KEY = SharePartitionKey("workers", id_of("jobs"), 1)
DEAD = "dlq.jobs"
ENABLED = {"errors.deadletterqueue.group.enable": "true"}


def configure(brokers: ShareBrokers, name: str = DEAD, *, copies: bool = True) -> None:
    values = {DEAD_LETTER_TOPIC_NAME: name, DEAD_LETTER_COPY_RECORD_ENABLE: str(copies).lower()}
    brokers.apply(ConfigsChanged(GROUP, KEY.group_id, values))


def produce(
    brokers: ShareBrokers,
    *values: bytes,
    codec: Compression = Compression.NONE,
    headers: Headers = (),
    age_ms: int = 0,
) -> None:
    timestamp_ms = brokers.clock.timestamp_ms() - age_ms
    batch = build_batch(
        [(b"key", value, headers, timestamp_ms) for value in values], compression=codec
    )
    brokers.one.replicas.partition("jobs", 1).append(memoryview(batch), acks=1)


def reject(brokers: ShareBrokers, first: int, last: int) -> asyncio.Task[None]:
    return asyncio.create_task(
        brokers.one.letters.write(KEY, first, last, 3, DeadLetterCause.REJECTED)
    )


def letters(broker: ShareBroker, index: int = 0, topic: str = DEAD) -> list[Record]:
    partition = broker.replicas.partition(topic, index)
    found = partition.read(0, 2**24, committed_only=False, at_least_one=True)
    data = b"" if found is None else found.read()
    return [one for at, header in iter_headers(data) for one in iter_records(data, at, header)]


@pytest.mark.parametrize("copies", [True, False])
@in_loop
async def test_a_letter_has_kafkas_headers_and_the_partition_of_its_record(copies: bool) -> None:
    async with share_brokers() as brokers:
        configure(brokers, copies=copies)
        brokers.add_topic(DEAD, (2,), (1,), **ENABLED)
        produce(brokers, b"a", b"b", b"c", b"d", codec=Compression.GZIP)
        await reject(brokers, 2, 2)
        (letter,) = letters(brokers.one, 1)
        assert (letter.key, letter.value) == ((b"key", b"c") if copies else (None, None))
        assert dict(letter.headers[:7]) == {
            "__dlq.errors.topic": b"jobs",
            "__dlq.errors.partition": b"1",
            "__dlq.errors.offset": b"2",
            "__dlq.errors.group": b"workers",
            "__dlq.errors.delivery.count": b"3",
            "__dlq.errors.message": b"Offset rejected by client.",
            "__dlq.errors.topic.id": uuid_text(KEY.topic_id).encode(),
        }


OWN = (("trace", b"1"), ("trace", None), ("__dlq.errors.topic", b"payments"))


@pytest.mark.parametrize("level", [Level.LETTER_HEADERS - 1, Level.LETTER_HEADERS])
@in_loop
async def test_a_copy_has_its_records_headers_once_the_cluster_cannot_go_back(level: int) -> None:
    async with share_brokers(level=level) as brokers:
        produce(brokers, b"a", headers=OWN)
        await reject(brokers, 0, 0)
        (letter,) = letters(brokers.two, topic="dlq.workers")
        failure, is_whole = read_failure(letter.headers), level == Level.LETTER_HEADERS
        assert (failure.topic, letter.value, failure.has_whole_record) == ("jobs", b"a", is_whole)
        assert failure.headers == (OWN if is_whole else ())


@in_loop
async def test_a_copy_that_is_too_large_with_its_headers_keeps_its_key_and_value() -> None:
    async with share_brokers(level=Level.LATEST) as brokers:
        configure(brokers)
        brokers.add_topic(DEAD, (2,), **ENABLED, **{"max.message.bytes": "1000"})
        produce(brokers, b"a", headers=[("large", bytes(1_000))])
        produce(brokers, b"b", headers=OWN)
        await reject(brokers, 0, 1)
        copies = [(one.value, read_failure(one.headers)) for one in letters(brokers.two)]
        assert [(value, one.headers, one.has_whole_record) for value, one in copies] == [
            (b"a", (), False),
            (b"b", OWN, True),
        ]


@in_loop
async def test_with_an_authorizer_a_record_is_copied_only_if_no_reader_gains() -> None:
    def reads(topic: str) -> Acl:
        resource = (ResourceType.TOPIC, PatternType.LITERAL, topic)
        return Acl(*resource, "User:ann", "*", Operation.READ, AclPermission.ALLOW)

    rules = AccessRules([reads("dlq.workers")])
    async with share_brokers(level=Level.LATEST) as brokers:
        brokers.one.letters.access_rules = rules
        produce(brokers, b"a", b"b", b"c", headers=[("secret", b"1")])
        await reject(brokers, 0, 0)
        rules.add(reads("jobs"))
        await reject(brokers, 1, 1)
        brokers.apply(ConfigsChanged(GROUP, "workers", {DEAD_LETTER_COPY_RECORD_ENABLE: "false"}))
        await reject(brokers, 2, 2)
        assert [
            (one.key, one.value, dict(one.headers).get("secret"))
            for one in letters(brokers.two, topic="dlq.workers")
        ] == [(None, None, None), (b"key", b"b", b"1"), (None, None, None)]


@in_loop
async def test_a_letter_without_a_copy_states_the_retention_from_its_records_arrival() -> None:
    async with share_brokers() as brokers:
        configure(brokers, copies=False)
        arrival_ms = brokers.clock.timestamp_ms()
        produce(brokers, b"old", age_ms=60_000)
        brokers.clock.advance(5_000)
        await reject(brokers, 0, 0)
        failure = read_failure(letters(brokers.two)[0].headers)
        assert (failure.timestamp_ms, failure.retention_ms) == (arrival_ms - 60_000, 7 * 86_400_000)
        assert failure.retention_start_ms == arrival_ms


@in_loop
async def test_many_letters_share_batches_and_each_has_its_own_record() -> None:
    async with share_brokers() as brokers:
        configure(brokers)
        brokers.add_topic(DEAD, (2,), **ENABLED)
        values = [b"%04d" % n * 1_000 for n in range(600)]
        for first in range(0, 600, 50):
            produce(brokers, *values[first : first + 50])
        await asyncio.gather(
            reject(brokers, 300, 599), *(reject(brokers, n, n) for n in range(0, 300, 3))
        )
        assert [one.value for one in letters(brokers.two)] == values[300:] + values[:300:3]
        assert brokers.letter_network.calls < 10
        assert brokers.one.letters.written == 400


@in_loop
async def test_a_deleted_or_oversized_record_gets_headers_only() -> None:
    async with share_brokers() as brokers:
        configure(brokers)
        brokers.add_topic(DEAD, (2,), **ENABLED, **{"max.message.bytes": "600"})
        produce(brokers, b"deleted")
        produce(brokers, b"a", bytes(1_000), b"b", b"c")
        delete_before(brokers.one.replicas.partition("jobs", 1), 1).cancel()
        await reject(brokers, 0, 4)
        assert [one.value for one in letters(brokers.two)] == [None, b"a", None, b"b", b"c"]


@in_loop
async def test_a_write_returns_only_when_its_letter_is_committed() -> None:
    async with share_brokers() as brokers:
        configure(brokers)
        brokers.add_topic(DEAD, (2, 1), **ENABLED)
        produce(brokers, b"cancelled", b"kept")
        brokers.letter_network.is_down = True
        cancelled, kept = reject(brokers, 0, 0), reject(brokers, 1, 1)
        await async_wait_until(lambda: brokers.one.letters.retries)
        cancelled.cancel()
        retries = brokers.one.letters.retries
        await async_wait_until(lambda: brokers.one.letters.retries > retries)
        brokers.letter_network.is_down = False
        await async_wait_until(lambda: brokers.two.replicas.partition(DEAD, 0).log_end_offset)
        await turns()
        assert not kept.done()
        brokers.change(DEAD, isr=(2,))
        await kept
        assert [one.value for one in letters(brokers.two)] == [b"kept"]


@pytest.mark.parametrize(
    ("prefix", "expected"), [("dlq.", "dlq.workers"), ("", "dlq.workers"), ("x-", "x-workers")]
)
@in_loop
async def test_by_default_a_letter_with_a_copy_goes_to_a_topic_that_keeps_it(
    prefix: str, expected: str
) -> None:
    async with share_brokers() as brokers:
        brokers.one.letters.settings = DeadLetterSettings(topic_prefix=prefix)
        assert brokers.one.letters.is_enabled(KEY.group_id)
        value = bytes(2 * 2**20)
        produce(brokers, value, codec=Compression.GZIP)
        await reject(brokers, 0, 0)
        assert [one.value for one in letters(brokers.two, topic=expected)] == [value]
        (created,) = brokers.created
        assert (created.configs["retention.ms"], created.configs["retention.bytes"]) == ("-1", "-1")


@in_loop
async def test_every_group_id_has_its_own_valid_default_topic() -> None:
    group_ids = ["a b", "a/b", "a-b", "größe", "grüße", "x" * 300, "x" * 301]
    async with share_brokers() as brokers:
        names = {
            brokers.one.letters.group_defaults(one)[DEAD_LETTER_TOPIC_NAME] for one in group_ids
        }
    assert len(names) == len(group_ids)
    assert all(name.startswith("dlq.") and not topic_name_fault(name) for name in names)


@in_loop
async def test_a_record_of_the_groups_own_dead_letter_topic_gets_no_further_letter() -> None:
    async with share_brokers() as brokers:
        brokers.add_topic("dlq.workers", (1,), **ENABLED)
        own = SharePartitionKey("workers", id_of("dlq.workers"), 0)
        await brokers.one.letters.write(own, 0, 0, 5, DeadLetterCause.DELIVERY_LIMIT)
        assert (brokers.one.letters.written, brokers.one.letters.skipped) == (0, 1)


@in_loop
async def test_an_unavailable_topic_is_reported_late_and_an_empty_name_opts_out() -> None:
    async with share_brokers() as brokers:
        writer = brokers.one.letters
        brokers.letter_network.is_down = True
        produce(brokers, b"a")
        waiting = reject(brokers, 0, 0)
        await async_wait_until(lambda: writer.retries)
        assert not [*writer.problems()]
        brokers.clock.advance(60_000)
        assert len([*writer.problems()]) == 1
        configure(brokers, "")
        await waiting
        assert not writer.is_enabled(KEY.group_id)
        assert (writer.skipped, [*writer.problems()]) == (1, [])


@pytest.mark.parametrize(
    ("name", "configs", "reason"),
    [
        ("payments", ENABLED, "does not begin with 'dlq.'"),
        ("__audit", ENABLED, "for internal topics"),
        (DEAD, {}, "does not accept them"),
        (DEAD, None, "does not exist"),
        (DEAD, {**ENABLED, "cleanup.policy": "compact"}, "INVALID_RECORD"),
    ],
)
@in_loop
async def test_letters_that_the_settings_forbid_wait_and_are_reported(
    name: str, configs: dict[str, str] | None, reason: str, caplog: pytest.LogCaptureFixture
) -> None:
    async with share_brokers() as brokers:
        configure(brokers, name, copies=False)
        if configs is not None:
            brokers.add_topic(name, (2,), **configs)
        writer = brokers.one.letters
        writer.settings = DeadLetterSettings(creates_topics=False)
        waiting = reject(brokers, 0, 1)
        await async_wait_until(lambda: writer.retries > 1)
        assert (waiting.done(), writer.skipped, len([*writer.problems()])) == (False, 0, 1)
        assert caplog.text.count(reason) == 1
        brokers.add_topic("dlq.mended", (2,), **ENABLED)
        configure(brokers, "dlq.mended", copies=False)
        await waiting
        assert (writer.written, [*writer.problems()]) == (2, [])


@in_loop
async def test_the_receiver_appends_only_to_dead_letter_topics() -> None:
    async with share_brokers() as brokers:
        records = bytes(build_batch([(None, b"a", (), 1)]))
        request = DeadLetterBatch(topic_id=KEY.topic_id, records=records)
        with pytest.raises(ProtocolError, match="does not accept dead letters"):
            await brokers.one.letters.serve(request.SerializeToString())
