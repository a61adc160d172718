"""Compares what a log records about its segments with their files."""

from crc32c import crc32c

from ottla.record.batch import iter_headers
from storage.manifest.trust import LogTrust
from storage.segments.entries import EMPTY_SEGMENT_FINGERPRINT, SegmentFingerprint, header_digest


def content_of(data, *, has_blocks=True):
    headers = [header for _, header in iter_headers(data)]
    if not headers:
        return EMPTY_SEGMENT_FINGERPRINT
    digest = crc32c(data) if has_blocks else sum(map(header_digest, headers)) % 2**32
    first, last = headers[0], headers[-1]
    return SegmentFingerprint(len(data), digest, first.crc, last.crc, last.size, has_blocks)


def check_blocks(segment):
    """Every boundary is the end of a batch, and describes the bytes before it."""
    blocks, data = segment.checksums.blocks, segment.file.pread(segment.size, 0)
    ends = {position + header.size: header for position, header in iter_headers(data)}
    position = 0
    while blocks is not None and (boundary := blocks.ceiling(position + 1)) is not None:
        position = boundary.position
        assert boundary.offset == ends[position].next_offset
        assert boundary.crc == crc32c(data[:position])
        assert boundary.max_timestamp <= max(
            h.max_timestamp for e, h in ends.items() if e <= position
        )


def check_recorded(log):
    """No crash may look like a fault, and a scrub must find nothing. Nothing may be queued."""
    assert log.facts.trust is LogTrust.SOUND
    assert not log.damage.ranges
    assert not [name for name in log.vfs.listdir(log.folder) if name.endswith(".replaced")]
    assert log.deleted_below <= log.log_start_offset
    files = {one.base_offset: one.file.pread(one.size, 0) for one in log.segments}
    for segment in log.segments:
        if (content := segment.content) is not None:
            assert content == content_of(files[segment.base_offset], has_blocks=content.has_blocks)
            check_blocks(segment)
    for entry in log.recorder.manifest.segments:
        if (content := entry.content) is not None:
            data = files[entry.base_offset][: content.size]
            assert content == content_of(data, has_blocks=content.has_blocks)
