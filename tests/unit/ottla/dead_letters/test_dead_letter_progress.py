"""What a commit remembers about letters that were retried out of order."""

import random
import re

from ottla.dead_letters.progress import METADATA_CHARACTERS_MAX, SKIPPED_RANGES_MAX, Progress


def test_a_commit_remembers_exactly_the_letters_that_are_done_or_skipped():
    chance = random.Random(1)
    for _ in range(100):
        progress, done, skipped = Progress(), set(), set()
        for _ in range(12):
            start = chance.randrange(30)
            offsets = range(start, start + chance.randrange(4))
            done.update(offsets)
            progress = progress.with_done(offsets)
            if offsets and chance.random() < 0.5:
                progress = progress.with_skipped(start)
                skipped.add(start)
            assert {one for one in range(40) if progress.is_skipped(one)} == skipped
            assert Progress.from_commit(progress.offset, progress.metadata) == progress
            assert {one for one in range(40) if progress.is_done(one)} == done
            assert progress.offset not in done


def test_the_metadata_of_other_programs_marks_no_letter():
    assert Progress.from_commit(5, "host 1+2") == Progress(5)


def test_marks_of_skipped_letters_keep_the_metadata_readable_for_release_0_9():
    metadata = Progress(5, (range(7, 9),)).with_skipped(0).with_skipped(8).metadata
    assert re.fullmatch(r"ottla-retried:2\+2,([0-9]{1,18}\+[0-9]{1,18},?)+", metadata)


def test_only_the_newest_skipped_letters_are_remembered():
    progress = Progress(1_000)
    for index in range(SKIPPED_RANGES_MAX + 1):
        progress = progress.with_skipped(2 * index)
    assert (progress.is_skipped(0), progress.is_skipped(2)) == (False, True)


def test_marks_of_skipped_letters_never_displace_letters_that_are_done():
    full = Progress(1, tuple(range(n, n + 1) for n in range(2, 2_042, 2)))
    marked = full.with_skipped(0)
    assert len(marked.metadata) == marked.required_characters <= METADATA_CHARACTERS_MAX
    assert Progress.from_commit(1, marked.metadata) == full
