"""Both forms of the loops agree with each other, and with the general parsers."""

import random
import struct
from collections import Counter

import pytest

from ottla.core.errors import DecodeError
from ottla.record.batch import iter_headers, read_header
from ottla.record.build import build_batch
from ottla.record.spans import iter_spans
from ottla.record.walk import Walk, walk_records
from storage.loops import batches, loops, records
from storage.segments import runs
from tests.support.examples import examples
from tests.support.programs import require_compiled_loops
from tests.support.storage import odd_batches


@pytest.fixture
def compiled():
    require_compiled_loops()
    return loops


@pytest.fixture(params=["interpreted", "compiled"])
def form(request, monkeypatch):
    module = batches if request.param == "interpreted" else request.getfixturevalue("compiled")
    monkeypatch.setattr(records, "loops", module)
    monkeypatch.setattr(runs, "loops", module)
    return module


def seeded():
    for seed in range(examples(6_000, long=500_000)):
        yield seed, random.Random(seed)


def some_buffer(chance, data):
    """The bytes in one of the types that callers pass. A view has foreign bytes on both sides."""
    view = memoryview(bytearray(b"\x00" * 9 + data + b"\x00" * 9))[9:-9]
    return chance.choice([data, bytearray(data), view, view.toreadonly()])


def outcome(function, *arguments):
    try:
        return function(*arguments)
    except DecodeError as error:
        return str(error)


def no_step(count):
    pass


def test_the_compiled_form_has_its_types(compiled):
    """Cython also compiles the file if it does not find the types, and the result is slow."""
    with pytest.raises(OverflowError):
        compiled.skip_records(b"", 2**63, 0, 0, no_step)


def test_both_forms_skip_the_same_records_in_the_same_steps(compiled):
    for seed, chance in seeded():
        data, header = odd_batches.records_and_header(chance)
        stop_delta = chance.choice([batches.DELTA_LIMIT, 64, odd_batches.extreme(chance)])
        arguments = some_buffer(chance, data), header.record_count, ~header.base_timestamp
        steps, expected_steps = [], []
        expected = batches.skip_records(*arguments, stop_delta, expected_steps.append)
        assert compiled.skip_records(*arguments, stop_delta, steps.append) == expected, seed
        assert steps == expected_steps, seed


def test_both_forms_find_the_same_in_headers(compiled):
    def scan(module, *arguments):
        try:
            return module.scan_headers(*arguments)
        except IndexError, struct.error:
            return "incomplete"

    for seed, chance in seeded():
        data = some_buffer(chance, odd_batches.batches(chance))
        size_max = chance.choice([len(data), len(data), chance.randrange(len(data) + 100)])
        leader_epoch = int.from_bytes(data[12:16], signed=True)
        arguments = data, size_max, leader_epoch, chance.choice([0, 100, 4_096, 2**31 - 1])
        assert scan(compiled, *arguments) == scan(batches, *arguments), seed


def test_a_check_has_the_result_or_the_error_of_the_general_parser(form):
    kinds = Counter()
    for seed, chance in seeded():
        data, header = odd_batches.records_and_header(chance)
        expected = outcome(walk_records, data, header)
        buffer = some_buffer(chance, data)
        assert outcome(records.check_records, buffer, header, no_step) == expected, seed
        kinds[type(expected)] += 1
    assert min(kinds[Walk], kinds[str]) > kinds.total() / 4


def test_a_search_by_time_finds_the_record_that_the_general_parser_finds(form):
    def first_from(spans, delta):
        try:
            return next((span for span in spans if span[3] >= delta), None)
        except DecodeError:
            return "malformed"

    for seed, chance in seeded():
        data, header = odd_batches.records_and_header(chance)
        delta = chance.choice([0, 1, 64, 8_192, 70_000, 70_001, odd_batches.extreme(chance), 2**64])
        timestamp, buffer = header.base_timestamp + delta, some_buffer(chance, data)
        spans = records.iter_spans_from_time(buffer, header, timestamp, no_step)
        assert first_from(spans, delta) == first_from(iter_spans(data, header), delta), seed


def test_a_run_has_the_batches_that_the_general_parser_reads(form):
    compared = 0
    for seed, chance in seeded():
        data = memoryview(odd_batches.batches(chance))
        run = outcome(runs.read_batch_run, data, len(data), 100, 5)
        if isinstance(run, str):
            continue
        headers = outcome(lambda run=run: dict(iter_headers(run.batches)))
        if isinstance(headers, str):
            continue
        assert (run.count, run.last) == (len(headers), headers[max(headers)]), seed
        for position, end, last_offset, max_timestamp, _ in run.marks:
            header = headers[position]
            earlier = [other.max_timestamp for at, other in headers.items() if at <= position]
            assert (end, last_offset) == (position + header.size, header.last_offset), seed
            assert max_timestamp == max(-1, *earlier), seed
        compared += 1
    assert compared > seed / 2


@pytest.mark.parametrize("headers", [(), (("trace", b"x" * 100), ("empty", None))])
def test_usual_records_never_need_the_general_parser(form, headers):
    usual = [(b"k", bytes(number % 300), headers, 10**12 + number * 7) for number in range(9_000)]
    batch = build_batch([*usual, (None, bytes(20_000), headers, -1)])
    steps = []
    skipped = form.skip_records(batch[61:], 9_001, ~(10**12), batches.DELTA_LIMIT, steps.append)
    assert skipped == (len(batch) - 61, 9_001, 0, 8_999 * 7, 1)
    assert sum(steps) == pytest.approx(9_001 * (1 + len(headers)), rel=0.02)

    spans = records.iter_spans_from_time(batch[61:], read_header(batch), 10**12 + 56_000, no_step)
    assert next(spans)[2] == 8_000


def test_a_step_may_end_the_loop_and_frees_the_buffer(form):
    def refuse(count):
        raise TimeoutError

    data = build_batch([(b"k", b"v", (), 1)] * 200)[61:]
    with pytest.raises(TimeoutError):
        form.skip_records(data, 200, -2, batches.DELTA_LIMIT, refuse)
    data.clear()  # raises BufferError while a view of it exists


def test_a_negative_key_length_of_a_header_is_not_read_again_as_the_values_length(form):
    header = read_header(build_batch([(None, None, (), 1)]))
    with pytest.raises(DecodeError, match="a record header has no key"):
        records.check_records(bytes.fromhex("0e 00 00 00 01 01 02 01"), header, no_step)
