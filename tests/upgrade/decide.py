"""Decides metadata commands with the version whose Python runs this file, and nothing else here.

Standard input holds frames, and each is answered by the records that it led to::

    kind: 1 byte | index: 8 | length: 4 | content

    S   forget all, and restore this snapshot; an empty one begins anew. No answer
    C   a command, as it is in the metadata log

    length: 4 | a Snapshot message with the records
"""

import contextlib
import struct
import sys
from typing import BinaryIO

FRAME = struct.Struct(">cQI")
LENGTH = struct.Struct(">I")
SNAPSHOT, COMMAND = b"S", b"C"


def answer(source: BinaryIO, target: BinaryIO) -> None:
    with contextlib.suppress(ImportError):  # the first release has its packages at the top
        import ottla_server

        (getattr(ottla_server, "add_to_path", None) or ottla_server.open_rooms)()  # as in 0.2.0
    from controller.generated import metadata_pb2 as pb

    try:
        from controller.decisions.commands import decide
        from controller.metadata.codec import decode_snapshot, record_message
        from controller.metadata.state import ClusterState
    except ImportError:  # up to 0.4.0
        from controller.codec import decode_snapshot, record_message
        from controller.state import ClusterState

        try:
            from controller.commands import decide
        except ImportError:  # 0.1.0 and 0.2.0
            from controller.decide import decide

    state = ClusterState()
    while header := source.read(FRAME.size):
        kind, index, length = FRAME.unpack(header)
        content = source.read(length)
        if kind == SNAPSHOT:
            state = decode_snapshot(content)[0] if content else ClusterState()
            continue
        records = decide(state, index, pb.Command.FromString(content)).records
        for record in records:
            state.replay(record)
        told = pb.Snapshot(records=[record_message(record) for record in records])
        encoded = told.SerializeToString()
        target.write(LENGTH.pack(len(encoded)) + encoded)


if __name__ == "__main__":
    answer(sys.stdin.buffer, sys.stdout.buffer)
